// Runs weft.js in Node.js, where it keeps everything in memory.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

import { connect, WeftError } from "../../clients/js/weft.js";
import { finish, query, sql, steps, token, until } from "./support.js";
import { app, post } from "./write-support.js";

const open = (sub, options) => connect(app, { token: token({ sub, lists: [7] }), ...options });
const likes = async (id) => Number(await query(`SELECT likes FROM shop.todo WHERE id = ${id}`));
const like = (db, id) => db.change("shop.todo", { id }, (row) => ({ likes: row.likes + 1 }));

/** Subscribes, and returns every list of rows that the shape has shown. */
async function watch(shape) {
  const shown = [];
  shape.subscribe((rows) => shown.push(rows));
  await until("the shape has rows", () => assert.ok(shown.length > 0));
  return shown;
}

await sql("INSERT INTO shop.todo (id, list_id) VALUES (1, 7), (2, 7), (3, 7), (80, 8)");

await steps({
  async "twenty clients that increment at once add twenty"() {
    await Promise.all(Array.from({ length: 20 }, (_, at) => like(open(`user-${at}`), 1)));
    assert.equal(await likes(1), 20);
  },

  async "twenty increments of one client add twenty"() {
    const db = open("ann");
    await watch(db.shape("todo"));
    await Promise.all(Array.from({ length: 20 }, () => like(db, 2)));
    assert.equal(await likes(2), 20);
    await assert.rejects(like(db, 80), { code: "not_found" });
    await db.close();
  },

  async "a write shows at once, and the display never falls back behind it"() {
    const db = open("bob");
    const shown = await watch(db.shape("shop.todo", { id: 3 }));
    const writes = [];
    for (let n = 1; n <= 30; n++) {
      writes.push(db.write((tx) => tx.update("todo", { id: 3 }, { likes: n })));
      assert.equal(shown.at(-1)[0].likes, n);
      if (n % 3 === 0) await writes.at(-1);
    }
    await sql("UPDATE shop.todo SET likes = 31 WHERE id = 3");
    await until("another writer's change replaces the client's own", () => assert.equal(shown.at(-1)[0].likes, 31));
    const values = shown.map(([row]) => row.likes);
    assert.deepEqual(
      values,
      values.toSorted((a, b) => a - b),
    );
  },

  async "a rejected write disappears, and rows enter and leave their shapes"() {
    const db = open("eve");
    const [done, liked] = [db.shape("todo", { done: true }), db.shape("todo", "likes > $1", [25])];
    await Promise.all([watch(done), watch(liked)]);
    const rejected = db.write((tx) => tx.insert("todo", { id: 4, list_id: 8, done: true }));
    assert.deepEqual(
      done.rows.map((row) => row.id),
      [4],
    );
    await assert.rejects(rejected, { code: "forbidden" });
    assert.deepEqual(done.rows, []);
    await db.write((tx) => tx.insert("todo", { id: 5, list_id: 7, done: true, likes: 50 }));
    const row = { id: 5, list_id: 7, title: "", done: true, likes: 50, owner: "nobody" };
    await until("both shapes have the row", () => assert.deepEqual([done.rows, liked.rows.at(-1)], [[row], row]));
    const deleted = db.write((tx) => tx.delete("todo", { id: 5 }));
    assert.deepEqual([done.rows, liked.rows.map(({ id }) => id)], [[], [3]]);
    await deleted;
  },

  async "a send function replaces the gateway's route, and is retried with the same number"() {
    const numbers = [];
    const send = async ({ seq, ops }) => {
      if (numbers.push(seq) === 1) throw new Error("the network is down");
      if (ops[0].op === "delete") throw new WeftError("forbidden", "the application says no");
      return post(ops);
    };
    const db = open("ann", { send });
    await db.write((tx) => tx.update("todo", { id: 1 }, { likes: 0 }));
    await assert.rejects(
      db.write((tx) => tx.delete("todo", { id: 1 })),
      { code: "forbidden" },
    );
    assert.deepEqual([numbers, await likes(1)], [[1, 1, 2], 0]);
  },

  async "a write whose retry reaches another site is uncertain, and is not sent again"() {
    // This stands in for site sh, which leaves the first write unanswered, and from then on for site bj.
    const received = [];
    let site = "sh.main";
    const balancer = createServer(async (request, response) => {
      const { seq, instance } = await json(request);
      const reply = (status, body) =>
        response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
      if (instance !== site) return reply(409, { code: "wrong_instance", instance: site });
      if (received.push(`${seq} at ${site}`) > 1) return reply(200, { keys: [] });
      site = "bj.main";
      response.destroy();
    }).listen(0, "127.0.0.1");
    await once(balancer, "listening");
    const db = connect(`http://127.0.0.1:${balancer.address().port}`);
    const write = () => db.write((tx) => tx.delete("todo", { id: 1 }));
    await assert.rejects(write(), { code: "uncertain" });
    await write();
    assert.deepEqual(received, ["1 at sh.main", "2 at bj.main"]);
  },
});
await finish();
