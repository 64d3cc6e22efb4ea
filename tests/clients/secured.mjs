// The clients for Node.js with a login and TLS, for one server and for Redis Cluster: see secured.py.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Cluster } from "ioredis";
import { createClient, createCluster } from "redis";

const [port, username, password] = process.argv.slice(2);
const [url, ca] = [`rediss://127.0.0.1:${port}`, readFileSync("cert")];
const defaults = { username, password, socket: { tls: true, ca } };
const clients = [
  await createClient({ url, ...defaults }).connect(),
  await createCluster({ rootNodes: [{ url }], defaults }).connect(),
  new Cluster([{ host: "127.0.0.1", port }], { redisOptions: { username, password, tls: { ca } } }),
];
for (const [at, client] of clients.entries()) {
  await client.set(`jobs:js${at}`, username);
  assert.equal(await client.get(`jobs:js${at}`), username);
  if (username !== "default") await assert.rejects(client.get("other"), /NOPERM/);
  await client.quit();
}
