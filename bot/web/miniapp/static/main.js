// The entry point. Opens the event stream while the other modules are still loading.

import { follow } from "./room.js";

const page = import("./page.js");
follow(
  async news => (await page).receive(news),
  async problem => (await page).showProblem(problem),
);
