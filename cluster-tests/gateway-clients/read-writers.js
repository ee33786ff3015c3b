// 200 clients open shapes while eight sessions write. Some shapes have several pages.

import assert from "node:assert/strict";

import { equals, follow } from "./electric.js";
import { ask, finish, token, until } from "./support.js";

const clients = [];
for (let number = 0; number < 200; number++) {
  const list = number % 20;
  const [where, condition] = [
    [{}, "TRUE"],
    [{ where: "done = $1", params: { 1: "false" } }, "NOT done"],
    [{ where: `likes >= 2 OR "id" IN (4000, 5000)` }, "likes >= 2 OR id IN (4000, 5000)"],
  ][number % 3];
  const columns = number % 2 ? ["id", "list_id", "title", "done", "likes"] : ["id", "likes"];
  const client = follow({ table: "todo", columns, ...where }, token({ sub: `user-${number}`, lists: [list, 99] }));
  clients.push([client, `SELECT ${columns} FROM shop.todo WHERE list_id = ${list} AND (${condition})`]);
  if (list === 19) {
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
}
const tags = follow({ table: "shop.tag" });
await until("all clients have their snapshots", () => assert.ok(clients.every(([client]) => client.shape.lastSyncedAt())));
await until("changes arrive", () => assert.match(clients[1][0].received, /"txids"/));
await ask("stop the writers");
for (const [client, select] of [...clients, [tags, "SELECT name, uses FROM shop.tag"]]) {
  await equals(client, select);
  assert.equal(client.resets, 0, select);
}
assert.ok(clients.filter(([client]) => client.pages > 2).length >= 4, "several shapes had more than two pages");
await finish();
