// TanStack DB keeps an optimistic write until its shape reports the write's txid, and fails the write if that never happens.

import assert from "node:assert/strict";

import { createCollection } from "@tanstack/db";
import { electricCollectionOptions } from "@tanstack/electric-db-collection";

import { finish, query, sql, steps, until } from "./support.js";
import { ann, app, expect, insert, remove, update } from "./write-support.js";

/** While this is set, the collection's polls wait for it before they are sent. */
let gate = null;
let resets = 0;

async function fetchClient(...request) {
  await gate;
  const response = await fetch(...request);
  resets += Number(response.status === 409);
  return response;
}

const sending =
  (operation) =>
  async ({ transaction }) => {
    const { txid } = await expect(200, undefined, transaction.mutations.map(operation));
    assert.equal(typeof txid, "number");
    return { txid, timeout: 30_000 };
  };

const todos = createCollection(
  electricCollectionOptions({
    shapeOptions: {
      url: `${app}/shape`,
      params: { table: "shop.todo" },
      headers: { authorization: `Bearer ${ann}` },
      fetchClient,
    },
    getKey: (row) => row.id,
    onInsert: sending(({ modified }) => insert("todo", modified)),
    onUpdate: sending(({ key, changes }) => update("todo", { id: key }, changes)),
    onDelete: sending(({ key }) => remove("todo", { id: key })),
  }),
);
todos.subscribeChanges(() => {});
await todos.preload();

const settled = (transaction) => transaction.isPersisted.promise;

async function assertEqualToTable() {
  const table = await query("SELECT id, title, done, owner FROM shop.todo ORDER BY id");
  const lines = () =>
    todos.toArray
      .toSorted((a, b) => a.id - b.id)
      .map((row) => [row.id, row.title, Number(row.done), row.owner].join("|"));
  await until("the collection equals the table", () => assert.deepEqual(lines(), table));
}

/** Stops the polls, and returns a function that lets them continue. */
async function holdPolls() {
  let release;
  gate = new Promise((resolve) => (release = resolve));
  // This ends the poll that is waiting already.
  await sql("UPDATE shop.todo SET likes = likes + 1 WHERE id = 1");
  const likes = Number(await query("SELECT likes FROM shop.todo WHERE id = 1"));
  await Promise.race([
    until("the poll has ended", () => assert.equal(todos.get(1).likes, likes)),
    new Promise((resolve) => setTimeout(resolve, 2000)),
  ]);
  return release;
}

await steps({
  async "insert, update and delete settle"() {
    await settled(
      todos.insert([
        { id: 1, list_id: 7, title: "one" },
        { id: 2, list_id: 7, title: "two" },
      ]),
    );
    await settled(todos.update(1, (row) => void (row.done = true)));
    await settled(todos.delete(2));
    await assertEqualToTable();
  },

  async "writes settle although their changes were merged away"() {
    const release = await holdPolls();
    const inserted = todos.insert({ id: 3, list_id: 7, title: "short-lived" });
    await until("the row is stored", async () =>
      assert.equal((await query("SELECT 1 FROM shop.todo WHERE id = 3")).length, 1),
    );
    await sql("DELETE FROM shop.todo WHERE id = 3");
    release();
    await settled(inserted);
  },

  async "insert, update and delete settle across a reset"() {
    await settled(todos.insert({ id: 4, list_id: 7, title: "four" }));
    const release = await holdPolls();
    const writes = [
      todos.insert({ id: 5, list_id: 7, title: "five" }),
      todos.update(1, (row) => void (row.title = "changed")),
      todos.delete(4),
    ];
    await until("the writes are stored", async () =>
      assert.deepEqual(await query("SELECT title FROM shop.todo ORDER BY id"), ["changed", "five"]),
    );
    await sql("ALTER TABLE shop.todo ADD COLUMN later INT");
    // A fresh read shows that the gateway has seen the ALTER.
    await until("the table is served", async () =>
      assert.ok(
        (await fetch(`${app}/shape?table=todo&offset=-1&fresh=true`, { headers: { authorization: `Bearer ${ann}` } }))
          .ok,
      ),
    );
    release();
    await Promise.all(writes.map(settled));
    assert.ok(resets > 0, "the shape was not reset");
    await until("the collection has the writes", () =>
      assert.deepEqual([todos.get(1).title, todos.has(4), todos.has(5)], ["changed", false, true]),
    );
  },
});
await finish();
