// A replica is promoted that lacks a row which the client has.

import assert from "node:assert/strict";

import { equals, follow, request } from "./electric.js";
import { ask, finish, sql, token, until } from "./support.js";

const client = follow({ table: "todo", columns: ["id"] }, token({ lists: [7] }));
await sql("INSERT INTO shop.todo (id, list_id) VALUES (1, 7)");
await equals(client, "SELECT id FROM shop.todo");
await ask("stop the replica");
await sql("INSERT INTO shop.todo (id, list_id) VALUES (2, 7)");
await equals(client, "SELECT 1 UNION SELECT 2");

await ask("promote");
await sql("INSERT INTO shop.todo (id, list_id) VALUES (3, 7)");
const refused = async () => assert.equal((await request({ table: "tag", offset: "forged" })).status, 503);
await until("requests get 503, even those that need a reset", refused);
assert.deepEqual([client.shape.currentRows.length, client.resets], [2, 0]);

await ask("skip");
await equals(client, "SELECT 1 UNION SELECT 3", 90_000);
assert.equal(client.resets, 1);
await finish();
