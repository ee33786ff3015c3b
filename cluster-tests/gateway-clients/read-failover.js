// Clients poll three nodes in turn, while each node is killed and then a replica is promoted.

import assert from "node:assert/strict";

import { equals, follow, shapeUrl } from "./electric.js";
import { ask, finish, input, sql, token } from "./support.js";

const open = () => follow({ table: "todo", columns: ["id", "likes"] }, token({ lists: [7] }), shapeUrl(input.proxy));
const clients = Array.from({ length: 6 }, open);
const resumedMs = {};
let nextId = 1;

async function writeAndCompare() {
  await sql(`UPDATE shop.todo SET likes = likes + 1; INSERT INTO shop.todo (id, list_id) VALUES (${nextId++}, 7)`);
  for (const client of clients) {
    await equals(client, "SELECT id, likes FROM shop.todo");
    assert.equal(client.resets, 0);
  }
}

async function survive(name, fault) {
  await ask(fault);
  const began = Date.now();
  await writeAndCompare();
  resumedMs[name] = Date.now() - began;
  clients.push(open());
  for (let round = 0; round < 4; round++) {
    await writeAndCompare();
  }
}

await writeAndCompare();
for (const node of [0, 1, 2]) {
  await survive(`node ${node} is killed`, { kill: node });
  await ask({ start: node });
}
await survive("the replica is promoted", "promote");
await finish(resumedMs);
