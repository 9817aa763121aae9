"""Telegram's text handling: HTML, entities and UTF-16 lengths."""

import html
import re
from typing import Any, Final

Json = dict[str, Any]

_TYPE_OF_TAG: Final = {
    "b": "bold",
    "strong": "bold",
    "i": "italic",
    "em": "italic",
    "u": "underline",
    "ins": "underline",
    "s": "strikethrough",
    "strike": "strikethrough",
    "del": "strikethrough",
    "tg-spoiler": "spoiler",
    "code": "code",
    "pre": "pre",
    "blockquote": "blockquote",
    "a": "text_link",
    "tg-time": "date_time",
}
_TOKEN: Final = re.compile(
    r'<(?P<slash>/?)(?P<name>[a-z-]+)(?P<attributes>(?:\s+[a-z-]+(?:="[^"]*")?)*)\s*>|[^<]+|<',
    re.IGNORECASE,
)
_ATTRIBUTE: Final = re.compile(r'([a-z-]+)="([^"]*)"', re.IGNORECASE)
_REFERENCE: Final = re.compile(r"&(?:lt|gt|amp|quot|#\d+|#x[0-9a-f]+);", re.IGNORECASE)
_MENTION: Final = re.compile(r"tg://user\?id=(\d+)")
_COMMAND: Final = re.compile(r"(?<!\S)/\w{1,64}(?:@\w{3,32})?", re.ASCII)


class MarkupError(ValueError):
    """Invalid HTML, with the error message that Telegram gives."""


def utf16_length(text: str) -> int:
    """The length of ``text`` as Telegram counts it."""
    return len(text) if text.isascii() else len(text.encode("utf-16-le", "surrogatepass")) // 2


def find_commands(text: str) -> list[Json]:
    """Return the command entities in a user's message."""
    if "/" not in text:
        return []
    return [
        {
            "type": "bot_command",
            "offset": utf16_length(text[: found.start()]),
            "length": len(found[0]),
        }
        for found in _COMMAND.finditer(text)
    ]


def parse_html(source: str) -> tuple[str, list[Json]]:
    """Parse a ``parse_mode=HTML`` message. Return the plain text and its entities.

    Raises:
        MarkupError: an unknown tag, a stray ``<``, or tags that don't nest.
    """
    parts: list[str] = []
    length = 0
    entities: list[Json] = []
    open_tags: list[tuple[str, Json]] = []
    for token in _TOKEN.finditer(source):
        name = (token["name"] or "").lower()
        if not token[0].startswith("<"):
            parts.append(_unescape(token[0]))
            length += utf16_length(parts[-1])
        elif token["slash"]:
            if not open_tags or open_tags[-1][0] != name:
                raise MarkupError(
                    f'Unexpected end tag "{name}" at byte offset {_byte_offset(token)}'
                )
            _, entity = open_tags.pop()
            entity["length"] = length - entity["offset"]
            if entity["length"]:
                entities.append(entity)
        elif name in _TYPE_OF_TAG:
            open_tags.append(
                (name, {"type": _TYPE_OF_TAG[name], "offset": length} | _read_details(name, token))
            )
        else:
            raise MarkupError(
                f'Unsupported start tag "{name}" at byte offset {_byte_offset(token)}'
            )
    if open_tags:
        raise MarkupError(f'Can\'t find end tag corresponding to start tag "{open_tags[-1][0]}"')
    return "".join(parts), sorted(
        entities, key=lambda entity: (entity["offset"], -entity["length"])
    )


def _read_details(name: str, token: re.Match[str]) -> Json:
    """Convert a start tag's attributes to entity fields."""
    attributes = {
        key.lower(): _unescape(value) for key, value in _ATTRIBUTE.findall(token["attributes"])
    }
    if name == "a" and (mention := _MENTION.fullmatch(attributes.get("href", ""))):
        user = {"id": int(mention[1]), "is_bot": False, "first_name": "User"}
        return {"type": "text_mention", "user": user}
    if name == "a":
        return {"url": attributes.get("href", "")}
    if name == "tg-time":
        if not attributes.get("unix", "").isdigit():
            raise MarkupError(
                f'Tag "tg-time" must have attribute "unix" at byte offset {_byte_offset(token)}'
            )
        return {
            "unix_time": int(attributes["unix"]),
            "date_time_format": attributes.get("format", ""),
        }
    return {}


def _unescape(text: str) -> str:
    """Decode numeric references and the four named ones that Telegram supports."""
    return _REFERENCE.sub(lambda found: html.unescape(found[0]), text) if "&" in text else text


def _byte_offset(token: re.Match[str]) -> int:
    return len(token.string[: token.start()].encode("utf-8", "surrogatepass"))
