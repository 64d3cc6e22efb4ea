// Asks the node for its state every second, and switches between the two views.

import { editKey, findMore, showKey, startSearch } from "./keys.js";
import { showState, showTrouble } from "./state.js";

/** Time between an answer and the next question. A member that dies shows within two of them. */
const PAUSE_MS = 1000;

/** A node that is silent for longer is reported as such. */
const PATIENCE_MS = 5000;

let timer;

async function poll() {
  clearTimeout(timer);
  if (document.hidden) return;
  let next = PAUSE_MS;
  try {
    const answer = await fetch("api/state", { signal: AbortSignal.timeout(PATIENCE_MS) });
    if (answer.ok) showState(await answer.json());
    else {
      const reason = (await answer.text()).trim();
      const isStranger = answer.status === 401;
      showTrouble(isStranger ? "Log in to see this node." : "This node cannot say how it is.", `Reason: ${reason}.`);
      // Each wrong login is counted and logged, so nobody is logged in again without being asked.
      if (isStranger) next = undefined;
    }
  } catch {
    showTrouble("This node does not answer.", "What is below is its last known state. Another node shows the present state of the cluster.");
  }
  clearTimeout(timer);
  if (next) timer = setTimeout(poll, next);
}

function route() {
  const [, id] = /^#key=(.+)$/.exec(location.hash) ?? [];
  const view = id || location.hash === "#keys" ? "keys" : "state";
  for (const name of ["state", "keys"]) {
    document.getElementById(`${name}-view`).hidden = name !== view;
    const link = document.querySelector(`nav a[href="#${name}"]`);
    if (name === view) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  if (view !== "keys") return;
  if (!document.getElementById("names").hasChildNodes()) startSearch();
  showKey(id ?? null);
  if (!id) document.getElementById("pattern").focus();
}

document.getElementById("search").addEventListener("submit", (event) => {
  event.preventDefault();
  if (location.hash !== "#keys") history.pushState(null, "", "#keys");
  showKey(null);
  startSearch();
});
document.getElementById("more").addEventListener("click", async () => {
  const names = document.getElementById("names");
  const before = names.childElementCount;
  await findMore();
  names.children[before]?.querySelector("a")?.focus();
});
document.getElementById("edit").addEventListener("submit", editKey);
document.addEventListener("visibilitychange", poll);
addEventListener("hashchange", route);
route();
poll();
