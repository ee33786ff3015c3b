// Checks `POST /v1/apps/APP/write` against the database.

import assert from "node:assert/strict";

import { ask, finish, query, sql, steps, token, until } from "./support.js";
import { ann, expect, insert, post, remove, snapshot, update } from "./write-support.js";

const ok = (write, bearer) => expect(200, undefined, write, bearer);
const todo = (id, values) => insert("shop.todo", { id, list_id: 7, ...values });
const numbered = (client, seq, ops, instance = "sh.main") => ({ client, seq, instance, ops });
const entry = (n, values) => insert("journal", { author: "ann", n, ...values });
const count = async (rows) => Number(await query(`SELECT COUNT(*) FROM shop.${rows}`));

await sql(
  "INSERT INTO shop.todo (id, list_id, title, secret) VALUES (80, 8, 'hidden', 'marker'), (90, 9, 'read-only', NULL)",
);

await steps({
  async "rows are inserted, updated and deleted in one transaction"() {
    const title = "'; DROP TABLE todo; -- \\ ? 你好 😀";
    const reply = await ok([
      todo(1, { title }),
      todo(2),
      update("todo", { id: 1 }, { done: true }),
      remove("todo", { id: 2 }),
    ]);
    assert.deepEqual(reply.keys, [{ id: "1" }, { id: "2" }, { id: "1" }, { id: "2" }]);
    assert.equal(typeof reply.txid, "number");
    assert.deepEqual(await query("SELECT id, title, done FROM shop.todo WHERE list_id = 7"), [`1|${title}|1`]);
    assert.equal((await ok([update("todo", { id: 1 }, { done: true, id: 1, owner: "nobody" })])).txid, undefined);
    assert.match((await ok([entry(0)])).keys[0].id, /^\d+$/);
  },

  async "a hidden row looks absent, and a rejected write changes nothing"() {
    const absent = await expect(404, "not_found", [update("todo", { id: 81 }, { likes: 1 }, "0")]);
    assert.deepEqual(await expect(404, "not_found", [update("todo", { id: 80 }, { likes: 1 }, "0")]), absent);
    await expect(404, "not_found", [todo(3), remove("todo", { id: 80 })]);
    await expect(422, "constraint", [todo(80)]);
    await expect(403, "forbidden", [todo(3), todo(4, { list_id: 8, title: "word" })]);
    await expect(403, "forbidden", [update("todo", { id: 1 }, { list_id: 8 })]);
    await expect(403, "forbidden", [update("todo", { id: 90 }, { list_id: 7 })]);
    await expect(403, "forbidden", [update("todo", { id: 1 }, { owner: "ann" })]);
    await expect(403, "forbidden", [insert("news", { id: 1 })]);
    await expect(403, "forbidden", [todo(3)], token({ sub: "bob" }));
    await expect(401, "unauthorized", [todo(3)], token({ lists: [7] }));
    await expect(401, "unauthorized", [insert("kinds", { id: "0x00" })], "");
    assert.deepEqual(await query("SELECT id, list_id, owner FROM shop.todo ORDER BY id"), [
      "1|7|nobody",
      "80|8|nobody",
      "90|9|nobody",
    ]);
  },

  async "bad input is refused without any text of the database"() {
    const hidden = await expect(400, "invalid", [todo(3, { secret: "x" })]);
    assert.equal(
      hidden.detail.replace("secret", "nosuch"),
      (await expect(400, "invalid", [todo(3, { nosuch: "x" })])).detail,
    );
    for (const ops of [
      [update("todo", { id: "1 OR 1" }, { likes: 1 })],
      [update("todo", { id: 1, list_id: 7 }, { likes: 1 })],
      [update("todo", {}, { likes: 1 })],
      [update("todo", { id: 1 }, { id: 2 })],
      [{ ...update("todo", { id: 1 }, { likes: 1 }), ifHash: "0" }],
      [todo(3, { "title` = 1, `secret": "x" })],
      [todo(3, { title: "x".repeat(61) })],
      [todo(2 ** 40)],
      [insert("kinds", { id: "0x01", doc: null, size: "huge" })],
      [insert("kinds", { id: "0x01", stamp: "yesterday" })],
      [insert("kinds", { id: "0x01", latin: "你好" })],
    ]) {
      await expect(400, "invalid", ops);
    }
    await expect(404, "not_found", [insert("mysql.user", { User: "x" })]);
    await expect(400, "invalid", "[".repeat(100_000));
    await expect(400, "invalid", { seq: 1, ops: [] });
    await expect(422, "constraint", [todo(3, { likes: -1 })]);
    await expect(422, "constraint", [todo(3, { title: null })]);
    await sql("INSERT INTO shop.journal (author, n, code) VALUES ('bob', 0, 'the-code-of-bob')");
    assert.doesNotMatch((await expect(422, "constraint", [entry(0, { code: "THE-CODE-OF-BOB" })])).detail, /bob|code/i);
    await expect(
      413,
      "too_large",
      Array.from({ length: 1001 }, () => entry(0)),
    );
    await ok(Array.from({ length: 1000 }, () => entry(1000)));
    await expect(413, "too_large", [todo(3, { title: "x".repeat(1 << 20) })]);
  },

  async "values are read back as they were written, with the hash that a write expects"() {
    const values = {
      id: "0x00FF",
      big: "18446744073709551615",
      price: "12345678901234567890.1234",
      ratio: "0.1",
      flag: "true",
      size: "large",
      stamp: "2026-01-02 03:04:05.678",
      doc: '{"a": [1, "é"]}',
      photo: "0x0027005C",
      latin: "é",
    };
    await ok([insert("kinds", values)]);
    const [{ value, headers }] = await snapshot("kinds");
    assert.deepEqual(value, values);
    const stale = await expect(412, "stale", [update("kinds", { id: values.id }, { flag: false }, "0000000000000000")]);
    assert.deepEqual([stale.row, stale.hash], [values, headers.hash]);
    await ok([update("kinds", { id: values.id }, { flag: false, doc: { b: 2 } }, headers.hash)]);
    await expect(412, "stale", [remove("kinds", { id: values.id }, headers.hash)]);
  },

  async "a numbered write is applied once, and its rejection is remembered"() {
    const replies = await Promise.all(Array.from({ length: 10 }, () => ok(numbered("c1", 4, [entry(4)]))));
    assert.equal(new Set(replies.map((reply) => reply.keys[0].id)).size, 1);
    assert.equal(await count("journal WHERE n = 4"), 1);
    assert.equal((await expect(409, "superseded", numbered("c1", 3, [entry(3)]))).instance, "sh.main");
    assert.equal((await expect(409, "wrong_instance", numbered("c1", 5, [entry(5)], "bj.main"))).instance, "sh.main");
    const rejected = numbered("c1", 9, [entry(9), update("todo", { id: 5 }, { likes: 1 })]);
    await expect(404, "not_found", rejected);
    await ok([todo(5)]);
    await expect(404, "not_found", rejected);
    assert.equal(await count("journal WHERE n IN (3, 5, 9)"), 0);
    await ok(numbered("c1", 1, [todo(6)]), token({ sub: "bob", lists: [7] }));
  },

  async "a membership decides, and nobody grants one to themselves"() {
    const eve = token({ sub: "eve" });
    await sql("INSERT INTO shop.member VALUES ('ann', 7)");
    await expect(403, "forbidden", [insert("member", { user_id: "eve", list_id: 7 })], eve);
    await expect(403, "forbidden", [insert("note", { id: 1, list_id: 7 })], eve);
    await ok([insert("member", { user_id: "eve", list_id: 7 })], ann);
    await ok([insert("note", { id: 1, list_id: 7 })], eve);
    // The write must wait for the transaction that is ending the membership.
    const ending = sql("START TRANSACTION; DELETE FROM shop.member WHERE user_id = 'eve'; DO SLEEP(3); COMMIT");
    await new Promise((resolve) => setTimeout(resolve, 1000));
    const { status } = await post([update("note", { id: 1 }, { body: "late" })], eve);
    await ending;
    assert.ok([404, 503].includes(status), `the write got ${status}`);
    await expect(404, "not_found", [update("note", { id: 1 }, { body: "late" })], eve);
  },

  async "writes that share a transaction succeed and fail on their own"() {
    const writes = Array.from({ length: 400 }, (_, at) => {
      const ops = [todo(1000 + at, { title: "word" }), ...(at % 10 === 0 ? [todo(2000 + at, { list_id: 8 })] : [])];
      return until("the write has an outcome", async () => {
        const reply = await post(numbered("c", 1, ops), token({ sub: `user-${at}`, lists: [7] }));
        assert.notEqual(reply.status, 503);
        return reply;
      });
    });
    const replies = await Promise.all(writes);
    replies.forEach(({ status }, at) => assert.equal(status, at % 10 === 0 ? 403 : 200));
    assert.deepEqual(
      [await count("todo WHERE id >= 1000"), await count("todo WHERE MATCH (title) AGAINST ('word')")],
      [360, 360],
    );
  },

  async "a read-only server and a renamed column refuse writes until they are repaired"() {
    await sql("SET GLOBAL read_only = ON");
    await expect(503, "unavailable", numbered("c2", 1, [todo(7)]));
    await sql("SET GLOBAL read_only = OFF");
    await sql("ALTER TABLE shop.todo RENAME COLUMN list_id TO list");
    await expect(503, "unavailable", numbered("c2", 1, [todo(7)]));
    await sql("ALTER TABLE shop.todo RENAME COLUMN list TO list_id");
    await until("the table is written again", () => ok(numbered("c2", 1, [todo(7)])));
  },

  async "a user who sends too much is limited, and another is not"() {
    await ask({ do: "edit", old: "writes_per_user = 100", new: "writes_per_user = 1" });
    const applied = await ask({ do: "apply" });
    assert.equal(applied.status, 0, applied.output);
    await until("the limit applies", async () => {
      const replies = await Promise.all([1, 2, 3, 4].map(() => post([entry(0)])));
      assert.ok(replies.some((reply) => reply.status === 429 && reply.code === "limited"));
    });
    await until("another user writes", () => ok([todo(8)], token({ sub: "bob", lists: [7] })));
  },
});
await finish();
