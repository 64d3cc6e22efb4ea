// Uses the page for people in a browser. scripts/test-page.sh runs it, with five nodes.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import net from "node:net";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const { CALM_SECONDS = 12, CHROMIUM, CLUSTER_DIR, NETDB_BIN, PLAYWRIGHT_CORE, SHOTS } = process.env;
const { chromium } = await import(PLAYWRIGHT_CORE);

/** Milliseconds for one condition; a busy machine needs some. */
const WAIT = 40_000;

const HOSTILE = '<img src=x onerror="window.isHurt=true">';

const cluster = (...args) => execFileSync("scripts/cluster.sh", ["--dir", CLUSTER_DIR, ...args]);
const clientPort = (node) => Number(readFileSync(`${CLUSTER_DIR}/n${node}/ports`, "utf8").trim().split(" ")[1]);

/** Sends commands to a node, and waits until it has answered all of them and closed. */
function send(port, commands) {
  const encoded = [...commands, ["QUIT"]].map((words) =>
    `*${words.length}\r\n${words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join("")}`);
  return new Promise((resolve, reject) => {
    let answer = "";
    const socket = net.connect(port, "127.0.0.1", () => socket.write(encoded.join("")));
    socket.on("data", (data) => { answer += data; });
    socket.on("end", () => resolve(answer));
    socket.on("error", reject);
  });
}

const statusOf = (port) => JSON.parse(execFileSync(NETDB_BIN, ["status", "--node", `127.0.0.1:${port}`, "--json"]));

async function step(name, work) {
  await work();
  console.log(`ok  ${name}`);
}

// The first primary may soon hand over.
await sleep(3_000);
const primary = statusOf(clientPort(1)).decisions_primary;
const own = primary === "n1" ? "n2" : "n1";
const port = clientPort(own[1]);
const users = Array.from({ length: 250 }, (_, n) => ["SET", `user:${1000 + n}`, `{"id": ${1000 + n},\n "city": "Zürich"}`]);
await send(port, [
  ...users,
  ["SET", HOSTILE, HOSTILE],
  ["SET", "session:7f3a", "\u0000\u0001binary", "EX", "5000"],
  ["HSET", "profile:1", "name", "Ada", "city", "London", "bio", HOSTILE],
  ["SADD", "tags", "blue", "green", "red"],
  ["CONFIG", "SET", "slowlog-log-slower-than", "0"],
  ["HGETALL", "profile:1"],
  ["SMEMBERS", "tags"],
  ["CONFIG", "SET", "slowlog-log-slower-than", "10000"],
  ["SELECT", "1"],
  ["ZADD", "leaderboard", ...Array.from({ length: 250 }, (_, n) => [`${n}`, `player:${n}`]).flat()],
  ...["1", "2", "3"].map((id) => ["XADD", "orders", id, "item", "tea"]),
  ["XGROUP", "CREATE", "orders", "billing", "0"],
  ["XREADGROUP", "GROUP", "billing", "worker", "COUNT", "2", "STREAMS", "orders", ">"],
]);

const browser = await chromium.launch({ executablePath: CHROMIUM, args: ["--disable-background-networking"] });
// Clients that work while the pictures are taken.
let isWorking = true;
const work = Promise.all([1, 2, 3, 4, 5].map(async (node) => {
  for (let n = 0; isWorking; n += 1) {
    const many = Array.from({ length: 30 + 12 * node + 25 * Math.sin(n / 80 + node) }, (_, i) => ["GET", `user:${1000 + i}`]);
    const commands = [...many, ...Array(8).fill(["HGETALL", "profile:1"]), ["LPUSH", "jobs", `${n}`], ["RPOP", "jobs"]];
    // Nodes are killed on purpose.
    await send(clientPort(node), commands).catch(() => {});
    await sleep(100);
  }
}));
try {
  const address = `http://${statusOf(port).http_addr}/`;
  const context = await browser.newContext({ viewport: { width: 1200, height: 900 } });
  context.setDefaultTimeout(WAIT);
  const page = await context.newPage();
  const complaints = [];
  page.on("console", (message) => { if (message.type() === "error") complaints.push(message.text()); });
  page.on("pageerror", (error) => complaints.push(String(error)));
  page.on("request", (request) => { if (!request.url().startsWith(address)) complaints.push(`fetched ${request.url()}`); });
  const shoot = async (name) => {
    for (const [suffix, colorScheme, width] of [["light", "light", 1200], ["dark", "dark", 1200], ["narrow", "light", 390]]) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 900 });
      const overflows = await page.evaluate(() => document.documentElement.scrollWidth > innerWidth);
      assert.equal(overflows, false, `${name} is wider than a window of ${width} pixels`);
      await page.screenshot({ path: path.join(SHOTS, `${name}-${suffix}.png`), fullPage: true });
    }
    await page.emulateMedia({ colorScheme: "light" });
    await page.setViewportSize({ width: 1200, height: 900 });
  };
  const member = (name) => page.locator("#members tr", { has: page.getByText(name, { exact: true }) });

  await step("the page says that all is well", async () => {
    await page.goto(address);
    await page.getByRole("heading", { name: `${own} is well.` }).waitFor();
    await page.getByText("Every key is served, by all its replicas.").waitFor();
    await member("n3").getByText("alive").waitFor();
    await page.locator("#commands").getByText("GET", { exact: true }).waitFor();
    await page.locator("#slow td.code").first().waitFor();
    await member(primary).getByText("primary").waitFor();
    await page.locator("#figures").getByText("on 5 members").waitFor();
    await sleep(CALM_SECONDS * 1000);
    await page.reload();
    await page.waitForFunction(() => document.querySelectorAll('#chart-commands .line[d*="L"]').length === 6);
    await shoot("state");
  });

  await step("a killed primary shows without a reload, with its successor and what to do", async () => {
    cluster("kill", primary[1]);
    await member(primary).getByText("failed").waitFor();
    await page.getByRole("heading", { name: `${own} has 1 problem` }).waitFor();
    await page.getByText("Start it again").waitFor();
    await page.locator("#findings").getByText(`${primary} by `).waitFor();
    const next = statusOf(port).decisions_primary;
    await member(next).getByText("primary").waitFor();
    for (const text of [`${primary} has failed.`, `${next} is elected primary.`]) await page.locator("#events").getByText(text).first().waitFor();
    await sleep(CALM_SECONDS * 500);
    await shoot("problem");
  });

  await step("so do its return, and evictions", async () => {
    cluster("start", primary[1]);
    await page.locator("#events").getByText(`${primary} has restarted.`).waitFor();
    await page.getByRole("heading", { name: `${own} is well.` }).waitFor();
    const cached = Array.from({ length: 2000 }, (_, n) => ["SET", `page:${n}`, "x".repeat(1000)]);
    await send(port, [["CONFIG", "SET", "database-limits", "2:1MB:allkeys-lru"], ["SELECT", "2"], ...cached]);
    await page.locator("#events").getByText(/has evicted [\d,]+ keys/).first().waitFor();
    await sleep(CALM_SECONDS * 500);
    await shoot("healed");
  });

  await step("keys are found and opened by keyboard alone", async () => {
    await page.locator("body").press("Tab");
    for (let n = 0; n < 5 && !(await page.evaluate(() => document.activeElement?.hash === "#keys")); n += 1) {
      await page.keyboard.press("Tab");
    }
    await page.keyboard.press("Enter");
    await page.waitForFunction(() => document.activeElement?.id === "pattern");
    await page.keyboard.type("user:10?7");
    await page.keyboard.press("Enter");
    await page.getByText("10 keys in database 0", { exact: true }).waitFor();
    for (let n = 0; n < 4; n += 1) await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");
    await page.waitForFunction(() => document.activeElement?.id === "key-name");
    assert.match(await page.locator("#key-value").innerText(), /^\{"id": 10\d7,\n "city": "Zürich"\}$/);
    await page.locator("#key-copies").getByText("n2").waitFor();
    await shoot("keys");
  });

  await step("what users stored is shown as text", async () => {
    await page.getByLabel("Name or pattern").fill("onerror");
    await page.getByRole("button", { name: "Find", exact: true }).click();
    await page.getByRole("link", { name: HOSTILE }).click();
    await page.getByRole("heading", { name: HOSTILE }).waitFor();
    assert.equal(await page.locator("#key-value").innerText(), HOSTILE);
    await page.getByLabel("Name or pattern").fill("profile:1");
    await page.keyboard.press("Enter");
    await page.getByRole("link", { name: "profile:1" }).click();
    await page.locator("#key-elements").getByText(HOSTILE).waitFor();
    await shoot("hash");
    await page.getByLabel("Name or pattern").fill("session:*");
    await page.keyboard.press("Enter");
    await page.getByRole("link", { name: "session:7f3a" }).click();
    await page.getByText('"\\0\\x01binary"').waitFor();
    assert.equal(await page.evaluate(() => window.isHurt === undefined && document.images.length), 0);
  });

  await step("keys are changed, but no value that is shown escaped", async () => {
    assert.equal(await page.getByLabel("New value").isVisible(), false);
    const edit = async (key, fields, button) => {
      await page.goto(`${address}#keys`);
      await page.locator("#key").waitFor({ state: "hidden" });
      await page.goto(`${address}#key=${encodeURIComponent(key)}`);
      for (const [label, text] of Object.entries(fields)) await page.locator("#edit").getByLabel(label).fill(text);
      await page.getByRole("button", { name: button }).click();
      await page.getByText("Done.").waitFor();
    };
    await edit("user:1001", { Seconds: "5000" }, "Set expiry");
    await edit("user:1001", { "New value": "a\nü + %20" }, "Save value");
    assert.match(await send(port, [["GET", "user:1001"], ["TTL", "user:1001"]]), /\na\nü \+ %20\r\n:[45]\d{3}\r/);
    await edit("profile:1", { Field: "city", "Its value": "Paris" }, "Set field");
    await page.locator("#key-elements").getByText("Paris").waitFor();
    await edit("tags", { Member: "red" }, "Remove member");
    await page.locator("#key-facts").getByText("2 elements").waitFor();
    page.once("dialog", (dialog) => dialog.accept());
    await edit("tags", {}, "Delete key");
    await page.getByText("There is no such key now.").waitFor();
  });

  await step("long lists come in parts", async () => {
    await page.getByLabel("Name or pattern").fill("user:");
    await page.keyboard.press("Enter");
    await page.getByText("and perhaps more").waitFor();
    while (await page.getByText(/and perhaps more|^250 keys in database 0$/).innerText() !== "250 keys in database 0") {
      await page.locator("#stop").waitFor({ state: "hidden" });
      if (await page.locator("#more").isVisible()) await page.locator("#more").click();
    }
  });

  await step("other databases, the hottest and the largest keys, pages, and groups", async () => {
    const press = (name) => page.getByRole("button", { name, exact: true }).click();
    const first = (table) => page.locator(`${table} tbody tr`).first();
    await page.getByLabel("Name or pattern").fill("der");
    await press("Find");
    await page.getByText("No such key in database 0. There are keys in database 1, 2.").waitFor();
    await press("Hottest");
    await first("#names").getByText("profile:1").waitFor();
    await page.locator("#database").selectOption("1");
    await press("Largest");
    await page.getByText("The largest of 2 keys").waitFor();
    await first("#names").getByText("leaderboard").click();
    await press("Highest first");
    await first("#key-elements").getByText("player:249").waitFor();
    await press("Next page");
    await first("#key-elements").getByText("player:149").waitFor();
    await page.getByRole("link", { name: "orders" }).click();
    await first("#key-groups").getByText("billing").waitFor();
    assert.equal(await first("#key-groups").innerText(), "billing\t1\t2\t1\t2-0");
    await shoot("stream");
  });

  await step("the console runs commands", async () => {
    await page.getByRole("link", { name: "Console" }).click();
    for (const [line, reply] of [["members", "5 alive"], ["hget profile:1 bio", "onerror"], ["incr profile:1", "WRONGTYPE"]]) {
      await page.locator("#line").fill(line);
      await page.keyboard.press("Enter");
      await page.locator("#transcript").getByText(reply).waitFor();
    }
    await shoot("console");
  });

  await step("nothing went wrong in the browser, and nothing was fetched elsewhere", () => {
    assert.deepEqual(complaints, []);
  });

  await step("from elsewhere only whether all is well shows, and with a password all", async () => {
    const open = async (options) => {
      const headers = { "X-Forwarded-For": "192.0.2.1" };
      const other = await browser.newContext({ ...options, extraHTTPHeaders: headers, viewport: { width: 1200, height: 500 } });
      other.setDefaultTimeout(WAIT);
      const tab = await other.newPage();
      await tab.goto(address);
      return { other, tab };
    };
    const stranger = await open({});
    await stranger.tab.getByRole("heading", { name: "This node is well." }).waitFor();
    assert.equal(await stranger.tab.locator("#members").isVisible(), false);
    await stranger.tab.screenshot({ path: path.join(SHOTS, "elsewhere-light.png") });
    await stranger.other.close();

    await send(port, [["CONFIG", "SET", "requirepass", "sesame"]]);
    assert.equal((await fetch(address)).status, 401);
    const known = await open({ httpCredentials: { username: "default", password: "sesame" } });
    await known.tab.getByRole("heading", { name: `${own} is well.` }).waitFor();
    await known.other.close();
    await send(port, [["AUTH", "sesame"], ["CONFIG", "SET", "requirepass", ""]]);
    // The first page asks no more once it was told to log in.
    await page.reload();
  });

  await step("a node that ends is reported", async () => {
    isWorking = false;
    await work;
    await page.getByRole("link", { name: "Cluster" }).click();
    cluster("kill", own[1]);
    await page.getByRole("heading", { name: "This node does not answer." }).waitFor();
    await shoot("silent");
  });
} finally {
  isWorking = false;
  await browser.close();
}
