// Uses the tree through Firebase's SDK. The tables are those of cluster-tests/tests/gateway/tree.

import assert from "node:assert/strict";
import {
  endBefore, equalTo, get, goOffline, goOnline, increment, limitToFirst, limitToLast, onDisconnect, orderByChild, orderByKey,
  push, query, ref, remove, runTransaction, serverTimestamp, set, setWithPriority, startAfter, startAt, update,
} from "@firebase/database";
import { connect, watch } from "./firebase.js";
import { finish, query as select, sql, steps, token, until, urls } from "./support.js";

const user = (sub, lists) => connect(urls[0], token({ sub, lists }));
const ann = user("ann", [7, 9]);
const bob = user("bob", [7]);
const eventually = (what, look) => until(what, look, 30_000);
const todo = (id, title, more = {}) => ({ id, list_id: 7, title, done: false, likes: 0, ...more });

await steps({
  async "onValue follows a table, a row and a column"() {
    await sql("INSERT INTO shop.todo (id, list_id, title) VALUES (101, 7, 'milk'), (102, 8, 'secret')");
    const table = watch(ref(user("table", [7]), "todo"));
    const row = watch(ref(user("row", [7]), "todo/101"));
    const column = watch(ref(user("column", [7]), "todo/101/title"));
    await eventually("the snapshots arrive", () => assert.deepEqual([table.value, row.value, column.value], [{ 101: todo(101, "milk") }, todo(101, "milk"), "milk"]));
    await sql("UPDATE shop.todo SET title = CONCAT('oat ', title), done = 1");
    const changed = todo(101, "oat milk", { done: true });
    await eventually("the update arrives", () => assert.deepEqual([table.value, row.value, column.value], [{ 101: changed }, changed, "oat milk"]));
    await sql("UPDATE shop.todo SET list_id = 8 WHERE id = 101");
    await eventually("the row leaves", () => assert.deepEqual([table.value, row.value, column.value], [null, null, null]));
    assert.doesNotMatch(JSON.stringify(table.values), /secret|hidden/);
    [table, row, column].forEach((seen) => seen.stop());
  },

  async "equalTo, bounds and limits keep the right rows in order"() {
    await sql(`DELETE FROM shop.todo; INSERT INTO shop.todo (id, list_id, title, likes)
      VALUES (101, 7, 'a', 5), (102, 7, 'A', 3), (103, 9, 'c', 9), (104, 9, 'd', 3), (105, 8, 'a', 99)`);
    const of = (...constraints) => query(ref(ann, "todo"), ...constraints);
    const all = [
      watch(of(orderByChild("list_id"), equalTo(9))),
      watch(of(orderByChild("title"), equalTo("a"))),
      watch(of(orderByChild("likes"), limitToLast(2))),
      watch(of(orderByChild("likes"), startAfter(3), endBefore(9))),
      watch(of(orderByChild("likes"), startAt(3, "104"), limitToFirst(2))),
      watch(of(orderByKey(), equalTo("102"))),
      watch(of(limitToLast(1))),
      watch(of(orderByChild("list_id"), equalTo("nine"))),
    ];
    const expect = (...keys) => eventually(`the keys are ${keys}`, () => assert.deepEqual(all.map((seen) => seen.error ?? seen.keys.join(" ")), keys));
    await expect("103 104", "101", "101 103", "101", "104 101", "102", "104", "");
    await sql("DELETE FROM shop.todo WHERE id = 103");
    await expect("104", "101", "104 101", "101", "104 101", "102", "104", "");
    await sql("UPDATE shop.todo SET likes = 7, list_id = 9, title = 'a' WHERE id = 102");
    await expect("102 104", "101 102", "101 102", "101 102", "104 101", "102", "104", "");
    assert.deepEqual(Object.keys((await get(of(orderByChild("likes"), limitToFirst(1)))).val()), ["104"]);
    all.forEach((seen) => seen.stop());
  },

  async "set never shows an earlier value again"() {
    const [own, other] = [watch(ref(ann, "todo/101/likes")), watch(ref(bob, "todo/101/likes"))];
    await eventually("the value arrives", () => assert.deepEqual([own.value, other.value], [5, 5]));
    for (let likes = 6; likes < 26; likes++) {
      await set(ref(ann, "todo/101/likes"), likes);
    }
    await Promise.all(Array.from({ length: 20 }, (_, index) => set(ref(ann, "todo/101/likes"), 26 + index)));
    await eventually("the other client has the last value", () => assert.equal(other.value, 45));
    assert.deepEqual(own.values, Array.from({ length: 41 }, (_, index) => 5 + index));
    [own, other].forEach((seen) => seen.stop());
  },

  async "push, set and remove change rows"() {
    const first = await push(ref(ann, "message"), { list_id: 7, body: "hello", sent: serverTimestamp() });
    const second = await push(ref(ann, "message"), { list_id: 7, body: "x'); DROP TABLE message; -- \u{1F600}" });
    assert.deepEqual(await select("SELECT id, body FROM shop.message ORDER BY id"), [`${first.key}|hello`, `${second.key}|x'); DROP TABLE message; -- \u{1F600}`]);
    assert.ok(Math.abs((await get(ref(bob, `message/${first.key}/sent`))).val() - Date.now()) < 120_000);
    await set(ref(ann, "todo/101"), { list_id: 7, title: "replaced" });
    assert.deepEqual((await get(ref(bob, "todo/101"))).val(), todo(101, "replaced"));
    await remove(second);
    assert.deepEqual(await select("SELECT id FROM shop.message"), [first.key]);
    const long = "\u00e9".repeat(40_000);
    await set(ref(ann, `message/${first.key}/body`), long);
    assert.equal((await get(ref(bob, `message/${first.key}/body`))).val(), long);
  },

  async "an update of several paths is atomic"() {
    await update(ref(ann), { "todo/101/title": "both", "todo/101/likes": increment(2), "message/m": { list_id: 9, body: "both" } });
    const stored = () => select("SELECT title, likes, body FROM shop.todo, shop.message WHERE todo.id = 101 AND message.id = 'm'");
    assert.deepEqual(await stored(), ["both|2|both"]);
    await assert.rejects(update(ref(ann), { "message/m/body": "neither", "todo/101/list_id": 8 }), /permission.denied/i);
    assert.deepEqual(await stored(), ["both|2|both"]);
  },

  async "twenty concurrent transactions add twenty"() {
    const clients = Array.from({ length: 20 }, (_, index) => user(`user-${index}`, [7]));
    const results = await Promise.all(clients.map((db) => runTransaction(ref(db, "todo/101/likes"), (likes) => (likes ?? 0) + 1)));
    assert.ok(results.every((result) => result.committed));
    assert.deepEqual(await select("SELECT likes FROM shop.todo WHERE id = 101"), ["22"]);
    clients.forEach((db) => goOffline(db));
  },

  async "the SDK and the gateway agree on the hash of a row with a document"() {
    const extra = { tags: ["x", "y"], 10: 0.1 + 0.2, 9: -5e-7, "\u{1F600}": true, "\uff5e": 1e21, "a%2Eb": "dot" };
    await set(ref(ann, "todo/101/extra"), extra);
    await sql("UPDATE shop.todo SET price = 1.50 WHERE id = 101");
    const result = await runTransaction(ref(bob, "todo/101"), (row) => row && { ...row, likes: row.likes + 1 });
    assert.deepEqual(result.snapshot.val(), todo(101, "both", { likes: 23, extra, price: "1.50" }));
    assert.deepEqual(await select("SELECT likes, JSON_EXTRACT(extra, '$.\"a.b\"') FROM shop.todo WHERE id = 101"), ['23|"dot"']);
  },

  async "a document table is a tree of its own"() {
    const theme = watch(ref(bob, "setting/ann/look/theme"));
    await set(ref(ann, "setting/ann"), { look: { theme: "dark" }, recent: [1, 2] });
    await update(ref(ann, "setting/ann"), { "look/theme": "light", "recent/2": 3 });
    await eventually("the member arrives", () => assert.equal(theme.value, "light"));
    assert.deepEqual(JSON.parse((await select("SELECT body FROM shop.setting"))[0]), { look: { theme: "light" }, recent: [1, 2, 3] });
    await assert.rejects(set(ref(bob, "setting/ann/look/theme"), "red"), /permission.denied/i);
    theme.stop();
  },

  async "listeners and writes survive a reconnection and DDL"() {
    const table = watch(ref(ann, "message"));
    await eventually("the table arrives", () => assert.equal(table.value?.m.body, "both"));
    goOffline(ann);
    const written = set(ref(ann, "message/offline"), { list_id: 7, body: "later" });
    await sql("DELETE FROM shop.message");
    goOnline(ann);
    await written;
    await eventually("the client catches up", () => assert.deepEqual(table.keys, ["offline"]));
    await sql("TRUNCATE shop.message; ALTER TABLE shop.message ADD unlisted INT; INSERT INTO shop.message (id, list_id) VALUES ('new', 7)");
    await eventually("the client has a new snapshot", () => assert.deepEqual(table.value, { new: { id: "new", list_id: 7 } }));
    table.stop();
  },

  async "what is denied or unsupported is refused"() {
    const anonymous = connect(urls[0]);
    const denied = [watch(ref(anonymous, "todo")), watch(ref(ann, "unlisted"))];
    await eventually("the listeners are cancelled", () => denied.forEach((seen) => assert.match(String(seen.error), /permission.denied/i)));
    assert.equal((await get(ref(anonymous, "setting/ann/look/theme"))).val(), "light");
    assert.equal((await get(ref(ann, "todo/105"))).val(), null);
    assert.equal((await get(ref(ann, "todo/101/hidden"))).val(), null);
    await assert.rejects(set(ref(anonymous, "setting/ann"), 1), /permission.denied/i);
    await assert.rejects(set(ref(ann, "todo/105"), { list_id: 7, title: "stolen" }));
    assert.deepEqual(await select("SELECT title FROM shop.todo WHERE id = 105"), ["a"]);
    await assert.rejects(get(ref(ann)), /root/);
    await assert.rejects(set(ref(ann, "todo"), null), /whole table/);
    await assert.rejects(set(ref(ann, "todo/101/hidden"), "x"), /no column/);
    await assert.rejects(set(ref(ann, "todo/101/price"), increment(1)), /incremented/);
    await assert.rejects(setWithPriority(ref(ann, "todo/101/likes"), 1, 1), /priorities/);
    await assert.rejects(onDisconnect(ref(ann, "todo/101/likes")).set(1), /onDisconnect/);
    await assert.rejects(set(ref(ann, "message/new/body"), "x".repeat(2 << 20)), /at most/);
    assert.equal((await get(ref(ann, "todo/101/likes"))).val(), 23);
  },
});
await finish();
