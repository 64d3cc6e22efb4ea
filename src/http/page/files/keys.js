// The view of the keys: a search, and one key with its value and its owners.

import { bytes, count, counted, duration, element, fill, put } from "./text.js";

const at = (id) => document.getElementById(id);

/** The search that is under way or was last; an older one stops when it sees a newer one. */
let search = { pattern: "", cursor: "0", found: 0 };

/** How many keys one search lists before it asks whether to go on. */
const PAGE = 100;

async function ask(address, options) {
  const answer = await fetch(address, { ...options, signal: AbortSignal.timeout(15_000) });
  if (!answer.ok) throw new Error((await answer.text()).trim());
  const data = await answer.json();
  if (data?.error) throw new Error(data.error);
  return data;
}

const because = (error) => (error instanceof TypeError ? "this node does not answer" : error.message);

/** Text without wildcards is looked for anywhere in the names. */
function patternOf(text) {
  return /[*?[\\]/.test(text) ? text : `*${text}*`;
}

/** Goes on with the last search, until it has found another page. */
export async function findMore() {
  const mine = search;
  const enough = mine.found + PAGE;
  at("more").hidden = true;
  try {
    do {
      put(at("found"), [`Searching … ${counted(mine.found, "key")} so far`]);
      const pattern = encodeURIComponent(mine.pattern);
      const { cursor, keys } = await ask(`api/keys?match=${pattern}&cursor=${mine.cursor}`);
      if (mine !== search) return;
      mine.cursor = cursor;
      mine.found += keys.length;
      keys.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
      at("names").append(...keys.map(item));
    } while (mine.cursor !== "0" && mine.found < enough);
  } catch (error) {
    if (mine === search) put(at("found"), [`Not found out: ${because(error)}`]);
    return;
  }
  const isAll = mine.cursor === "0";
  put(at("found"), [mine.found === 0 ? "No key." : `${counted(mine.found, "key")}${isAll ? "" : ", and perhaps more"}`]);
  at("more").hidden = isAll;
}

function item({ name, id }) {
  if (id === null) return element("li", "", element("span", "code quiet", `${name} (too long to be opened here)`));
  const link = element("a", "code", name);
  link.href = `#key=${id}`;
  return element("li", "", link);
}

export function startSearch() {
  search = { pattern: patternOf(at("pattern").value), cursor: "0", found: 0 };
  at("names").replaceChildren();
  return findMore();
}

/** Shows the key with this name, which is percent-encoded. */
export async function showKey(id) {
  for (const link of at("names").querySelectorAll("a")) {
    if (link.hash === `#key=${id}`) link.setAttribute("aria-current", "true");
    else link.removeAttribute("aria-current");
  }
  at("key").hidden = id === null;
  // The forms must never change another key than the one on the screen.
  at("edit").hidden = true;
  put(at("edited"), []);
  if (id === null) return;
  let key;
  try {
    key = await ask(`api/key?name=${id}`);
  } catch (error) {
    key = { name: "This key cannot be shown", problem: because(error) };
  }
  if (location.hash !== `#key=${id}`) return;
  put(at("key-name"), [key.name]);
  showFacts(key);
  showContent(key);
  showCopies(key);
  showForms(key, id);
  at("key-name").focus();
}

function showForms({ may_write, type, content }, id) {
  at("edit").hidden = !may_write || !content;
  at("edit").dataset.key = id;
  const value = content?.value;
  for (const form of at("edit").querySelectorAll("form")) {
    const only = form.dataset.type;
    form.reset();
    form.hidden = only !== undefined && (only !== type || (type === "string" && !value?.is_editable));
  }
  at("edit").querySelector("textarea").value = value?.bytes > 0 ? value.text : "";
}

/** Sends a form of the open key, and shows the key again. After an error the input stays. */
export async function editKey(event) {
  event.preventDefault();
  const [id, action] = [at("edit").dataset.key, event.submitter.value];
  if (action === "delete" && !confirm(`Delete ${at("key-name").textContent} on all nodes?`)) return;
  const fields = [...event.target.querySelectorAll("[name]")].map(({ name, value }) => [name, value]);
  const body = JSON.stringify({ action, ...Object.fromEntries(fields) });
  try {
    const reply = await ask(`api/key?name=${id}`, { method: "POST", headers: { "Content-Type": "application/json" }, body });
    if (location.hash !== `#key=${id}`) return;
    await showKey(id);
    // HSET counts only new fields.
    put(at("edited"), [reply || action === "set_field" ? "Done." : "That changed nothing."]);
  } catch (error) {
    put(at("edited"), [element("span", "bad", `Failed: ${because(error)}`)]);
  }
}

function showFacts(key) {
  const expires = key.expires_in_ms >= 0 ? `in ${duration(key.expires_in_ms)}` : "never";
  const size = key.type === "string" ? bytes(key.content.size) : counted(key.content?.size ?? 0, "element");
  const facts = [["Type", key.type], ["Expires", expires], ["Size", size]];
  const shown = key.problem ? [["Reason", key.problem]] : key.type === "none" ? [["", "There is no such key now."]] : facts;
  put(at("key-facts"), shown.map(([name, value]) =>
    element("div", "", element("dt", "", name), element("dd", "", value?.error ?? value))));
}

/** The titles above the elements of each type. */
const COLUMNS = { hash: ["Field", "Value"], list: ["Item"], zset: ["Element", "Score"], stream: ["Id", "Fields and values"] };

function showContent({ type, content }) {
  const { value, elements, size } = content ?? {};
  at("key-value").hidden = value === undefined;
  at("key-value").textContent = value?.error ?? value?.text ?? "";
  const rows = Array.isArray(elements) ? elements : [];
  const columns = (COLUMNS[type] ?? ["Element"]).map((title) => [title, "long code"]);
  fill(at("key-elements"), columns, rows, elements?.error ?? "");
  at("key-elements").hidden = elements === undefined;
  const cut = value?.bytes < size ? `The first ${count(value.bytes)} of ${count(size)} bytes.`
    : rows.length < size && rows.length > 0 ? `${count(rows.length)} of ${count(size)} elements.` : "";
  put(at("key-rest"), [cut]);
}

function showCopies({ explained }) {
  const isKnown = Array.isArray(explained?.replicas);
  for (const id of ["copies-title", "key-copies"]) at(id).hidden = !isKnown;
  if (!isKnown) {
    put(at("key-place"), [explained?.error ?? ""]);
    return;
  }
  const owners = new Map(explained.owners.map((owner) => [owner.id, owner]));
  const decides = explained.owners.find((owner) => owner.decides);
  put(at("key-place"), [`Partition ${explained.partition}.${decides ? ` ${decides.name} decides about conditional writes.` : ""}`]);
  const rows = explained.replicas.map((copy) => {
    const versions = copy.versions ?? [];
    const size = versions.reduce((sum, version) => sum + version.bytes, 0);
    const has = copy.error ?? (copy.elements !== null ? counted(copy.elements, "element")
      : versions.length > 0 ? `${counted(versions.length, "version")}, ${bytes(size)}` : "nothing");
    return [copy.name, owners.get(copy.id)?.state ?? "–", element("span", copy.error ? "bad" : "", has)];
  });
  fill(at("key-copies"), [["Owner", "long"], ["State"], ["Has", "long"]], rows, "No member owns it yet.");
}
