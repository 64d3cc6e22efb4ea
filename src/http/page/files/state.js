// The view of the node and its cluster.

import { bytes, count, counted, duration, element, fill, micros, put } from "./text.js";

const at = (id) => document.getElementById(id);

/** Seconds over which rates and mean times are taken. */
const WINDOW = 10;

/** Most samples on the chart, which come every second, and how many fill it at least. */
const CHART = 120;
const CHART_MIN = 30;

/** What the last seconds brought: {time, rate, commands}, the latest last. */
const samples = [];

/** Shows that there is no present state, and why. */
export function showTrouble(title, text) {
  document.body.classList.add("stale");
  at("remedy").hidden = true;
  put(at("verdict"), [title]);
  put(at("problems"), []);
  put(at("findings"), [text]);
  at("login").hidden = false;
  document.title = title;
}

/** Shows the state of a node. */
export function showState(state) {
  document.body.classList.remove("stale");
  if (state.health === undefined) return showOutline(state);
  if (!state.health) return showTrouble("You may not see the state of this node.", state.status?.error ?? "");
  const { health, status, info } = state;
  sample(info);
  showHealth(health);
  put(at("node"), [`${status.name} in ${status.cluster}, netdb ${status.version}, up for ${duration(status.uptime_ms)}`]);
  showFigures(status, info);
  showMembers(state);
  showMoves(state);
  showCommands(info);
  showSlow(state);
  showClients(state);
  at("details").hidden = false;
}

/** For those who may know only whether all is well. */
function showOutline({ is_well: isWell }) {
  at("details").hidden = true;
  at("remedy").hidden = true;
  const verdict = isWell === null ? "You may not see the state of this node."
    : isWell ? "This node is well." : "This node has problems.";
  put(at("verdict"), [verdict]);
  put(at("problems"), []);
  put(at("findings"), [
    "It can be used without a password, so browsers on other machines see no more than this.",
    "To see all from here, start it with --password-file and log in with that password,",
    "or open this page on the machine of the node.",
  ].map((text) => element("span", "", text)));
  at("login").hidden = false;
  document.title = verdict;
}

function showHealth(health) {
  put(at("verdict"), [health.verdict]);
  const items = health.problems.map((problem) => element("li", "", problem));
  if (health.open) items.push(element("li", "watch", `The client port is ${health.open}.`));
  put(at("problems"), items);
  at("login").hidden = true;
  at("remedy").hidden = !health.problems.some((problem) => problem.includes(": remove "));
  const findings = [health.served, health.behind];
  if (health.decisions) findings.push({ text: health.decisions, is_good: true });
  put(at("findings"), findings.map((it) => element("span", it.is_good ? "" : "watch", it.text)));
  document.title = health.verdict.replace(/:$/, "");
}

function figure(name, value, more) {
  const parts = [element("dt", "", name), element("dd", "", value)];
  if (more) parts.push(element("dd", "", more));
  return element("div", "", ...parts);
}

function showFigures(status, info) {
  const known = (value, show) => (value === undefined || value === null ? "–" : show(value));
  const { calls, usec } = recent();
  const budget = Number(info.maxmemory);
  put(at("figures"), [
    figure("Requests", known(info.instantaneous_ops_per_sec, count), "per second"),
    figure("Mean latency", calls > 0 ? micros(usec / calls) : "–", `last ${WINDOW} s`),
    figure("Keys here", count(status.keys)),
    figure("Memory", known(info.used_memory_rss, bytes),
      budget > 0 ? `data ${bytes(info.used_memory_dataset ?? 0)} of ${bytes(budget)}` : ""),
    figure("Disk free", known(status.disk_free_bytes, bytes), status.disk === "none" ? "data in memory only" : status.disk),
    figure("Clients", count(status.connected_clients), `of ${count(status.maxclients)}`),
  ]);
}

const STATE_CLASS = { failed: "bad", suspect: "watch", left: "quiet", stopped: "watch" };

function showMembers({ now_ms: now, members, rebalance, status }) {
  const places = new Map((rebalance.members ?? []).map((place) => [place.id, place]));
  const rows = members.map((member) => {
    const place = places.get(member.id);
    const owns = place ? count(place.owns) : "–";
    const will = place && place.will_own !== place.owns ? `${owns} → ${count(place.will_own)}` : owns;
    const clock = Math.abs(member.clock_ahead_ms ?? 0) >= 1000 ? "wrong clock" : "";
    const remarks = [clock, member.bad_disk && `disk: ${member.bad_disk}`].filter(Boolean);
    const lag = member.lag_writes == null ? "–" : counted(member.lag_writes, "write");
    const role = member.behind_entries > 0 ? `${member.role}, ${count(member.behind_entries)} behind` : member.role ?? "–";
    const state = element("span", STATE_CLASS[member.state] ?? "", member.state);
    const name = element("span", "", member.name);
    if (member.me) name.append(" ", element("span", "quiet", "this node"));
    if (remarks.length > 0) name.append(" ", element("span", "bad", remarks.join(", ")));
    return [name, state, role, member.client ?? "–", duration(now - member.since_ms), lag, will, place?.to_move ? count(place.to_move) : "–"];
  });
  const columns = [["Name", "long"], ["State"], ["Role", "extra"], ["Client address", "extra"], ["Since", "number"], ["Behind", "number"], ["Partitions", "number extra"], ["To move", "number extra"]];
  fill(at("members"), columns, rows, "No members.");
  at("members-title").textContent = `Members: ${status.members_alive} of ${members.filter((it) => it.state !== "left").length} alive`;
}

function showMoves({ rebalance, status }) {
  const lines = [];
  const all = rebalance.moved + rebalance.to_move;
  if (rebalance.to_move > 0) {
    const bar = element("progress");
    bar.max = all;
    bar.value = rebalance.moved;
    bar.setAttribute("aria-label", "Moved copies of partitions");
    const left = rebalance.left_ms ? `, about ${duration(rebalance.left_ms)} left` : "";
    lines.push(bar, element("p", "", `Moved: ${count(rebalance.moved)} of ${counted(all, "copy").replace("copys", "copies")} of partitions, ${bytes(rebalance.bytes_moved)}${left}.`));
  }
  for (const wait of rebalance.waits_for ?? []) {
    lines.push(element("p", "", `This node keeps ${counted(wait.partitions, "partition")} until ${wait.name} (${wait.state}) has taken them.`));
  }
  const waiting = [
    [status.writes_waiting, "write", "waiting for replicas"],
    [status.sync_backlog, "partition", "with newer writes on other members"],
  ].filter(([number]) => number > 0);
  const texts = waiting.map(([number, noun, what]) => `${counted(number, noun)} ${what}`);
  lines.push(element("p", "quiet", `Replication: ${texts.join(", ") || "nothing waits"}.`));
  put(at("moves"), lines);
}

/** Notes what the commands have counted until now. */
function sample(info) {
  const commands = new Map();
  for (const [name, value] of Object.entries(info)) {
    if (!name.startsWith("cmdstat_")) continue;
    commands.set(name.slice(8), Object.fromEntries(value.split(",").map((part) => part.split("="))));
  }
  samples.push({ time: Date.now(), rate: Number(info.instantaneous_ops_per_sec ?? 0), commands });
  if (samples.length > CHART) samples.shift();
}

/** The calls of one command, or of all, in the last seconds. */
function recent(name) {
  const last = samples.at(-1);
  const first = samples.find((it) => last.time - it.time <= WINDOW * 1000);
  const sum = { calls: 0, usec: 0, seconds: Math.max(1, (last.time - first.time) / 1000) };
  for (const [known, now] of last.commands) {
    if (name && name !== known) continue;
    const before = first.commands.get(known) ?? { calls: 0, usec: 0 };
    sum.calls += Math.max(0, now.calls - before.calls);
    sum.usec += Math.max(0, now.usec - before.usec);
  }
  return sum;
}

function showCommands(info) {
  const most = Math.max(...samples.map((it) => it.rate));
  const width = Math.max(CHART_MIN, samples.length) - 1;
  const x = (n) => ((width - samples.length + 1 + n) / width) * 100;
  const y = (rate) => (most > 0 ? 39 - (rate / most) * 38 : 39);
  at("line").setAttribute("points", samples.map((it, n) => `${x(n).toFixed(1)},${y(it.rate).toFixed(1)}`).join(" "));
  const span = duration(samples.at(-1).time - samples[0].time);
  put(at("chart-text"), [`Requests per second in the last ${span}, at most ${count(most)}`]);

  const all = [...samples.at(-1).commands].map(([name, sums]) => ({ name, sums, now: recent(name) }));
  all.sort((a, b) => b.now.calls - a.now.calls || b.sums.calls - a.sums.calls);
  const rows = all.slice(0, 8).map(({ name, sums, now }) => {
    const quantiles = info[`latency_percentiles_usec_${name}`] ?? "";
    const p99 = /p99=([\d.]+)/.exec(quantiles)?.[1];
    const failed = Number(sums.failed_calls) + Number(sums.rejected_calls);
    return [
      name.toUpperCase().replace("|", " "), count(Math.round(now.calls / now.seconds)),
      now.calls > 0 ? micros(now.usec / now.calls) : "–", p99 ? micros(p99) : "–", count(sums.calls), count(failed),
    ];
  });
  const columns = [["Command"], ["Per second", "number"], ["Mean", "number"], ["p99", "number"], ["Calls", "number extra"], ["Failed", "number extra"]];
  fill(at("commands"), columns, rows, "No client has sent a command yet.");
  at("commands-note").hidden = rows.length === 0;
}

function showSlow({ slow, now_ms: now }) {
  const columns = [["Command", "long code"], ["Client", "extra"], ["Took", "number"], ["Ago", "number"]];
  const rows = slow.error ? [] : slow.map((it) => [it.command, it.client, micros(it.took_us), duration(now - it.at_s * 1000)]);
  fill(at("slow"), columns, rows, slow.error ?? "None.");
}

function showClients({ clients, status }) {
  const columns = [["Address"], ["Name", "long"], ["Last command"], ["Idle", "number"], ["Connected", "number extra"]];
  const none = clients === null
    ? `${counted(status.connected_clients, "client")}: too many for this page. CLIENT LIST shows them.`
    : clients.error ?? "None.";
  const rows = clients === null || clients.error ? [] : clients.map((it) => [
    it.addr, it.name || "–", (it.cmd ?? "–").toUpperCase().replace("|", " "), duration(it.idle * 1000), duration(it.age * 1000),
  ]);
  fill(at("clients"), columns, rows, none);
}
