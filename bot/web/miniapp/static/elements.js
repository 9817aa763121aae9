// Finds and creates elements.

export const $ = id => document.getElementById(id);

export function create(tag, className, ...children) {
  const element = document.createElement(tag);
  element.className = className;
  element.append(...children);
  return element;
}

/** Change an element's text. A new text node would cost new styles and a new layout of the whole Mini App. */
export function changeText(element, text) {
  const node = element.firstChild;
  if (!node || !text) element.textContent = text;
  else if (node.data !== text) node.data = text;
}
