// The view in which people type commands.

import { ask, at, because, element } from "./text.js";

/** Commands that stay on the screen, and that the arrow keys bring back. */
const KEPT = 100;

let typed = [];
let recalled = 0;

export async function runLine(event) {
  event.preventDefault();
  const [line, database, transcript] = [at("line").value, at("console-database").value, at("transcript")];
  if (/^\s*(flushall|flushdb|shutdown)\b/i.test(line) && !confirm(`Run ${line}?`)) return;
  typed = [...typed, line].slice(-KEPT);
  [at("line").value, recalled] = ["", typed.length];
  const reply = element("div", "", "…");
  transcript.append(element("div", "", element("b", "", `${database}> ${line}`), reply));
  if (transcript.childElementCount > KEPT) transcript.firstChild.remove();
  const { text, is_error: isError } = await ask(`api/console?db=${database}`, { line })
    .catch((error) => ({ text: `No reply: ${because(error)}`, is_error: true }));
  Object.assign(reply, { textContent: text, className: isError ? "bad" : "" });
  transcript.scrollTop = transcript.scrollHeight;
}

export function recall(event) {
  const step = { ArrowUp: -1, ArrowDown: 1 }[event.key];
  if (!step) return;
  event.preventDefault();
  recalled = Math.max(0, Math.min(typed.length, recalled + step));
  at("line").value = typed[recalled] ?? "";
}
