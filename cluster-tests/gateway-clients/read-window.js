// The application's window holds 1 MiB, which is about 1,500 inserts into shop.todo.

import assert from "node:assert/strict";

import { equals, follow, request } from "./electric.js";
import { finish, sql, steps, token, until } from "./support.js";

const [seven, eight] = [7, 8].map((list) => token({ sub: `user-${list}`, lists: [list] }));
const [todo, tag] = [{ table: "todo", columns: "id" }, { table: "tag" }];
const inList = (list) => `SELECT id FROM shop.todo WHERE list_id = ${list}`;
const insert = (first, blocks) => `INSERT INTO shop.todo (id, list_id)
  SELECT ${first} + a.n * 200 + b.n, 8 FROM shop.number a, shop.number b WHERE a.n < ${blocks} AND b.n < 200`;

/** Returns the reason for which the offset is reset, or else the status. */
async function resume(params, user, { offset }) {
  const response = await request({ ...params, offset, fresh: "true" }, user);
  return response.headers.get("weft-reset") ?? response.status;
}

const waiting = follow({ table: "todo", columns: ["id"] }, seven);
await equals(waiting, inList(7));

await steps({
  "eviction resets an absent client, but neither a waiting one nor one of a small table": async () => {
    const [absent, small] = [await request(todo, seven), await request(tag)];
    await sql("INSERT INTO shop.tag VALUES ('a', 1)");
    // Each round trip also gives the waiting client the time to send its next request.
    for (let block = 0; block < 25; block++) {
      await sql(insert(1000 + block * 200, 1));
      assert.equal(await resume(tag, undefined, small), 200);
    }
    assert.equal(await resume(todo, seven, absent), "evicted");
    await sql("INSERT INTO shop.todo (id, list_id) VALUES (1, 7)");
    await equals(waiting, inList(7));
    assert.equal(waiting.resets, 0);
  },
  "a transaction that is too large for the window resets only its table": async () => {
    const [before, small] = [await request({ ...todo, where: "id < 1100" }, eight), await request(tag)];
    await sql(`BEGIN; ${insert(10_000, 15)}; INSERT INTO shop.tag VALUES ('b', 2); COMMIT`);
    assert.equal(await resume({ ...todo, where: "id < 1100" }, eight, before), "backlog");
    assert.match((await request({ ...tag, offset: small.offset })).text, /"name":"b"/);
    await until("the waiting client is reset", () => assert.equal(waiting.resets, 1));
    await equals(waiting, inList(7));
    await equals(follow({ table: "todo", columns: ["id"] }, eight), inList(8));
  },
});
await finish();
