// DDL and changed claims reset the clients of one table, and no others.

import assert from "node:assert/strict";

import { equals, follow } from "./electric.js";
import { ask, finish, sql, steps, token, until } from "./support.js";

const client = follow({ table: "todo" }, token({ sub: "ann", lists: [7] }));
const other = follow({ table: "tag" });
let [list, nextId] = ["7", 1];

async function writeAndCompare() {
  await sql(`INSERT INTO shop.todo (id, list_id) VALUES (${nextId++}, 7), (${nextId++}, 8);
    INSERT INTO shop.tag VALUES ('tag ${nextId}', 1)`);
  await equals(client, `SELECT id, list_id, title, done, likes FROM shop.todo WHERE list_id = ${list}`);
  await equals(other, "SELECT name, uses FROM shop.tag");
  assert.equal(other.resets, 0);
}

const resets = (cause) => async () => {
  const before = client.resets;
  await (typeof cause === "string" ? sql(cause) : cause());
  await until("the client is reset", () => assert.ok(client.resets > before, `${client.statuses}`));
  await writeAndCompare();
};

/** The table is refused while it does not fit, and the client keeps its rows. */
const breaks = (damage, repair) =>
  resets(async () => {
    const [rows, before] = [client.shape.currentRows.length, client.resets];
    await sql(damage);
    await until("the table is refused", () => assert.equal(client.statuses.at(-1), 503));
    assert.deepEqual([client.shape.currentRows.length, client.resets], [rows, before]);
    await sql(repair);
  });

await steps({
  "the clients start": writeAndCompare,
  ALTER: resets("ALTER TABLE shop.todo ADD first INT FIRST, MODIFY likes BIGINT NOT NULL DEFAULT 3"),
  TRUNCATE: resets("TRUNCATE shop.todo"),
  RENAME: resets(`CREATE TABLE shop.next LIKE shop.todo; INSERT INTO shop.next (id, list_id) VALUES (900, 7);
    RENAME TABLE shop.todo TO shop.old, shop.next TO shop.todo`),
  "a change without full rows": resets(
    "SET SESSION binlog_row_image = MINIMAL; UPDATE shop.todo SET likes = 5; SET SESSION binlog_row_image = FULL",
  ),
  "a change that is logged as a statement": resets(
    "SET SESSION binlog_format = STATEMENT; UPDATE shop.todo SET likes = 6; SET SESSION binlog_format = ROW",
  ),
  "DDL that is not logged": resets(`SET sql_log_bin = 0; ALTER TABLE shop.todo MODIFY likes SMALLINT NOT NULL DEFAULT 0;
    SET sql_log_bin = 1; UPDATE shop.todo SET likes = 7`),
  "a renamed column of the rule": breaks(
    "ALTER TABLE shop.todo RENAME COLUMN list_id TO folder; UPDATE shop.todo SET title = 'MARKER' WHERE folder = 8",
    "ALTER TABLE shop.todo RENAME COLUMN folder TO list_id",
  ),
  "a renamed table": breaks("RENAME TABLE shop.todo TO shop.away", "RENAME TABLE shop.away TO shop.todo"),
  "changed claims": resets(async () => {
    assert.doesNotMatch(client.received, /MARKER/);
    [list, client.token] = ["8", token({ sub: "ann", lists: [8] })];
    await sql("UPDATE shop.todo SET likes = likes + 1");
  }),
  "a bulk load": resets(`INSERT INTO shop.todo (id, list_id)
    SELECT 1000 + a.n * 110 + b.n, 8 FROM shop.number a, shop.number b WHERE a.n < 100 AND b.n < 110`),
  "a restart of the node resets nobody": async () => {
    const before = client.resets;
    await ask({ do: "kill" });
    await ask({ do: "start" });
    await writeAndCompare();
    assert.equal(client.resets, before);
  },
  "weft apply with a stricter rule": resets(async () => {
    await sql("UPDATE shop.todo SET done = 1 WHERE id BETWEEN 1000 AND 1100");
    await ask({ do: "edit", old: "list_id IN $lists", new: "list_id IN $lists AND done = FALSE" });
    const applied = await ask({ do: "apply" });
    assert.equal(applied.status, 0, applied.output);
    list += " AND NOT done";
  }),
});
await finish();
