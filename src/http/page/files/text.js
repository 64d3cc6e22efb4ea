// Data as text, and text on the page. Everything becomes a text node, so nothing that users have
// stored can be markup.

export const at = (id) => document.getElementById(id);

/** What the node answers; with a body, to a POST. */
export async function ask(address, body) {
  const post = body && { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  const answer = await fetch(address, { ...post, signal: AbortSignal.timeout(15_000) });
  if (!answer.ok) throw new Error((await answer.text()).trim());
  const data = await answer.json();
  if (data?.error) throw new Error(data.error);
  return data;
}

export const because = (error) => (error instanceof TypeError ? "this node does not answer" : error.message);

/** A new element with this class, if any, and these children: elements or texts. */
export function element(name, className, ...children) {
  const made = document.createElement(name);
  if (className) made.className = className;
  made.append(...children);
  return made;
}

/** Puts children into an element, and leaves those alone that are there already. */
export function put(parent, children) {
  children.forEach((child, at) => {
    const next = typeof child === "string" ? document.createTextNode(child) : child;
    const old = parent.childNodes[at];
    if (!old) parent.append(next);
    else if (!old.isEqualNode(next)) old.replaceWith(next);
  });
  while (parent.childNodes.length > children.length) parent.lastChild.remove();
}

/**
 * Fills a table. A column is [heading, class]; a cell is a text or an element. Without rows there is
 * only `none`.
 */
export function fill(table, columns, rows, none) {
  if (rows.length === 0) {
    put(table, [element("tbody", "", element("tr", "", element("td", "quiet", none)))]);
    return;
  }
  const row = (name, cells) =>
    element("tr", "", ...cells.map((cell, at) => element(name, columns[at][1], cell)));
  const head = element("thead", "", row("th", columns.map(([heading]) => heading)));
  for (const cell of head.querySelectorAll("th")) cell.scope = "col";
  const body = table.tBodies[0];
  if (body && table.tHead?.isEqualNode(head)) put(body, rows.map((cells) => row("td", cells)));
  else put(table, [head, element("tbody", "", ...rows.map((cells) => row("td", cells)))]);
}

/** 1,234 */
export const count = (number) => Number(number).toLocaleString("en");

/** 1 key, 2 keys */
export const counted = (number, noun) => `${count(number)} ${noun}${Number(number) === 1 ? "" : "s"}`;

function scaled(value, units) {
  let at = 0;
  while (value >= 999.5 && at < units.length - 1) {
    value /= 1000;
    at += 1;
  }
  return `${at > 0 && value < 9.95 ? value.toFixed(1) : Math.round(value)} ${units[at]}`;
}

/** 1.2 MB, 12 MB */
export const bytes = (number) => scaled(Number(number), ["bytes", "kB", "MB", "GB", "TB"]);

/** 12 µs, 1.5 ms, 2.3 s */
export const micros = (number) => scaled(Number(number), ["µs", "ms", "s"]);

/** 5 s, 3 min, 2 h, 4 days */
export function duration(ms) {
  const steps = [[86_400_000, "days"], [3_600_000, "h"], [60_000, "min"]];
  for (const [length, unit] of steps) {
    const number = Math.floor(ms / length);
    if (number > 0) return `${number} ${number === 1 && unit === "days" ? "day" : unit}`;
  }
  return `${Math.max(0, Math.floor(ms / 1000))} s`;
}

/** 14:05:09 by the zone of the browser, with the day unless it is that of `now`. */
export function time(ms, now = ms) {
  const [day, today] = [ms, now].map((it) => new Date(it).toLocaleDateString("en-GB", { day: "numeric", month: "short" }));
  return `${day === today ? "" : `${day}, `}${new Date(ms).toLocaleTimeString("en-GB")}`;
}
