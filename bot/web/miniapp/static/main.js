// Starts the page. On a slow network the room's first news are on their way while the other modules load.

import { follow } from "./room.js";

const page = import("./page.js");
follow(
  async news => (await page).receive(news),
  async problem => (await page).showProblem(problem),
);
