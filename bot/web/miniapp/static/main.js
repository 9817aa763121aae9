// The entry point. Opens the event stream while the other modules are still loading.

import { follow } from "./room.js";

const actions = import("./actions.js");
follow(
  async news => (await actions).receive(news),
  async problem => (await actions).showProblem(problem),
);
