// The last hour of all members: charts and events. Each member keeps its own, and this page keeps what
// it has got, so the lines of a member outlast it.

import { draw } from "./chart.js";
import { at, bytes, count, counted, element, fill, micros, put, time } from "./text.js";

const HOUR_S = 3600;

/** Asked for again each time, because members finish their samples at different moments. */
const OVERLAP_S = 20;

/** Evictions with shorter pauses between them are one event. */
const EVICTION_PAUSE_S = 60;

const EVENTS_SHOWN = 50;
const COLOURS = 8;

/** By id: {name, style, started, samples by second, events by time and text}. */
const members = new Map();
let [now, own, answered, after] = [0, "", "", 0];

/** The second after which history is still needed. */
export const neededAfter = () => after;

/** The class with the colour of a member. */
export const styleOf = (id) => members.get(id)?.style ?? "quiet";

/** The p99 of a member's last sample, if it had commands. */
export const latencyOf = (id) => [...(members.get(id)?.samples.values() ?? [])].at(-1)?.p99_us ?? null;

/** Adds what the members have answered. */
export function remember(load, { now_ms: nowMs, status }) {
  [now, own] = [Math.floor(nowMs / 1000), status.id];
  for (const { id, name, now: figures, samples, events } of load) {
    if (!members.has(id)) members.set(id, { style: `m${members.size % COLOURS}`, samples: new Map(), events: new Map() });
    const member = Object.assign(members.get(id), { name, started: nowMs - figures.uptime_ms });
    const all = [...member.samples.values(), ...samples].filter((it) => it.at_s > now - HOUR_S);
    member.samples = new Map(all.sort((a, b) => a.at_s - b.at_s).map((it) => [it.at_s, it]));
    for (const event of events) member.events.set(event.at_ms + event.text, event);
    member.events = new Map([...member.events].slice(-EVENTS_SHOWN));
  }
  // A member that answers again has more to tell.
  const ids = load.map((it) => it.id).join();
  [after, answered] = [after === 0 || ids === answered ? now - OVERLAP_S : 0, ids];
}

export function showCharts() {
  const age = Math.max(0, ...[...members.values()].map((it) => now - (it.samples.keys().next().value ?? now)));
  const from = now - Math.min(Number(at("span").value), Math.max(120, age));
  const charts = { commands: count, p99_us: micros, errors: count, memory_bytes: bytes };
  for (const [field, show] of Object.entries(charts)) {
    const lines = [...members.values()].map(({ name, style, samples }) => ({
      name, style, points: [...samples.values()].filter((it) => it.at_s >= from && it[field] !== null).map((it) => [it.at_s, it[field]]),
    }));
    draw(at(`chart-${field}`), field === "commands" ? [total(lines), ...lines] : lines, [from, now], show);
  }
  const named = [{ name: "all", style: "" }, ...members.values()];
  put(at("legend"), named.map(({ name, style }) => element("span", "", element("i", `mark ${style}`), name)));
}

/** Without the last sample while some members may still be making theirs. */
function total(lines) {
  const sums = new Map();
  for (const [second, value] of lines.flatMap((it) => it.points)) sums.set(second, (sums.get(second) ?? 0) + value);
  return { name: "all", style: "", points: [...sums].filter(([second]) => second < now - 1).sort(([a], [b]) => a - b) };
}

/** Those of this node, and before its start those of the member that has been up longest. */
export function showEvents() {
  const me = members.get(own);
  if (!me) return;
  const oldest = [...members.values()].reduce((a, b) => (b.started < a.started ? b : a));
  const first = Math.min(me.started, ...[...me.events.values()].map((it) => it.at_ms));
  const earlier = [...oldest.events.values()].filter((it) => it.at_ms < first);
  const all = [...earlier, ...me.events.values(), ...[...members.values()].flatMap(evictions)];
  const rows = all.sort((a, b) => a.at_ms - b.at_ms).slice(-EVENTS_SHOWN).reverse()
    .map((it) => [time(it.at_ms, now * 1000), element("span", it.is_fault ? "bad" : "", it.text)]);
  fill(at("events"), [["Time", "when"], ["Event", "long"]], rows, "None.");
}

function evictions({ name, samples }) {
  const runs = [];
  for (const { at_s: second, evicted } of [...samples.values()].filter((it) => it.evicted > 0)) {
    const last = runs.at(-1);
    if (second - last?.to <= EVICTION_PAUSE_S) Object.assign(last, { to: second, keys: last.keys + evicted });
    else runs.push({ from: second, to: second, keys: evicted });
  }
  return runs.map(({ from, to, keys }) => ({
    at_ms: from * 1000, text: `${name} has evicted ${counted(keys, "key")}${to > from ? `, until ${time(to * 1000)}` : ""}.`,
  }));
}
