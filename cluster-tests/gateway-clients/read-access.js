// No client gets a row or a column that its rule hides.

import assert from "node:assert/strict";

import { equals, follow, request, shapeUrl } from "./electric.js";
import { finish, sql, steps, token, until, urls } from "./support.js";

const [seven, eight] = [7, 8].map((list) => token({ sub: `user-${list}`, lists: [list] }));
const todo = { table: "todo" };
const inSeven = "SELECT id, list_id, title, done, likes FROM shop.todo WHERE list_id = 7";
const status = async (...args) => (await request(...args)).status;

await steps({
  "markers in another list and in a hidden column never arrive": async () => {
    await sql("INSERT INTO shop.todo (id, list_id, title, secret) VALUES (1, 7, 'a', 'MARKER'), (2, 8, 'MARKER', '')");
    const [client, foreign] = [follow(todo, seven), await request(todo, eight)];
    await equals(client, inSeven);
    await sql(`UPDATE shop.todo SET list_id = 8, title = 'MARKER' WHERE id = 1;
      UPDATE shop.todo SET list_id = 7, title = 'moved in' WHERE id = 2;
      INSERT INTO shop.todo (id, list_id, title, secret) VALUES (3, 7, 'c', 'MARKER'), (4, 8, 'MARKER', '')`);
    await equals(client, inSeven);
    const stolen = await request({ ...todo, offset: foreign.offset }, seven);
    const widened = await request({ ...todo, where: "list_id = 8 OR id > 0" }, seven);
    assert.deepEqual([stolen.status, widened.status, client.resets], [409, 200, 0]);
    assert.match(foreign.text, /MARKER/);
    assert.doesNotMatch(client.received + stolen.text + widened.text, /MARKER|secret/);
    assert.equal(widened.headers.get("cache-control"), "private, no-store");
    client.stop();
  },
  "bad tokens get 401, and bad claims 403": async () => {
    const claims = { sub: "ann", lists: [7] };
    const unsigned = `${Buffer.from('{"alg":"none"}').toString("base64url")}.${seven.split(".")[1]}.`;
    for (const bad of [undefined, unsigned, token({ ...claims, exp: 1000 }), token({ ...claims, aud: "blog" })]) {
      assert.equal(await status(todo, bad), 401);
    }
    for (const lists of [undefined, 7, ["seven"]]) {
      assert.equal(await status(todo, token({ sub: "ann", lists })), 403);
    }
    assert.doesNotMatch((await request(todo, token({ sub: "ann", lists: [] }))).text, /"key"/);
  },
  "a poll ends when its token expires": async () => {
    const client = follow(todo, token({ sub: "ann", lists: [7], exp: Math.floor(Date.now() / 1000) + 5 }));
    await until("the client fails", () => assert.equal(client.error?.status, 401), 15_000);
    assert.equal(client.statuses[0], 200);
  },
  "bad requests are refused by name": async () => {
    const refused = [
      [{ where: "secret = 'MARKER'" }, /no column secret/],
      [{ where: "nothing = 'MARKER'" }, /no column nothing/],
      [{ columns: "id,secret" }, /no column secret/],
      [{ columns: "title" }, /primary key/],
      [{ where: "id = 1; DROP TABLE todo" }, /at character 7/],
      [{ where: "id = $1", "params[1]": "1 OR 1" }, /number/],
      [{ where: "title = $sub" }, /params\[sub\]/],
      [{ where: "id IN (SELECT list_id FROM shop.member WHERE list_id = 8)" }, /subquery/],
      [{ where: `${"(".repeat(99)}id = 1${")".repeat(99)}` }, /nested/],
      [{ live_sse: "true" }, /live_sse/],
      [{ subset__limit: "1" }, /subset__limit/],
      [{ log: "changes_only" }, /changes_only/],
      [{ offset: "now" }, /offset=now/],
      [{ handle: "a\r\nb" }, /handle/],
    ];
    for (const [params, words] of refused) {
      const response = await request({ ...todo, ...params }, seven);
      assert.equal(response.status, 400, response.text);
      assert.match(response.text, words);
    }
    const quoted = await request({ ...todo, where: "title = $1", "params[1]": "' OR '1' = '1\\" }, seven);
    assert.ok(quoted.status === 200 && !quoted.text.includes('"key"'), quoted.text);
    assert.equal(await status({ table: "member" }, seven), 404);
    assert.equal(await status(todo, seven, shapeUrl(urls[0], "nothing")), 404);
    assert.equal(await status({ ...todo, offset: "0_0" }, seven), 409);
  },
  "fresh=true includes a commit that has just returned": async () => {
    let { offset } = await request(todo, seven);
    for (let id = 100; id < 120; id++) {
      await sql(`INSERT INTO shop.todo (id, list_id) VALUES (${id}, 7)`);
      const response = await request({ ...todo, offset, fresh: "true" }, seven);
      assert.equal(JSON.parse(response.text)[0].value.id, String(id));
      offset = response.offset;
    }
  },
  "a user gets no change of a list after leaving it": async () => {
    const cards = (lists) => `SELECT id, title FROM shop.card WHERE list_id IN (${lists})`;
    await sql(`INSERT INTO shop.member VALUES ('ann', 7), ('ann', 8), ('bob', 8);
      INSERT INTO shop.card VALUES (1, 7, 'seven'), (2, 8, 'eight'), (3, 9, 'nine')`);
    const [ann, bob] = ["ann", "bob"].map((sub) => follow({ table: "card" }, token({ sub })));
    await equals(ann, cards([7, 8]));
    await equals(bob, cards([8]));
    const earlier = await request({ table: "card" }, ann.token);
    await sql(`BEGIN; DELETE FROM shop.member WHERE user_id = 'ann' AND list_id = 8;
      UPDATE shop.card SET title = 'MARKER' WHERE id = 2; COMMIT; INSERT INTO shop.card VALUES (4, 8, 'MARKER')`);
    await equals(ann, cards([7]));
    await equals(bob, cards([8]));
    assert.equal(await status({ table: "card", offset: earlier.offset }, ann.token), 409);
    await sql("INSERT INTO shop.member VALUES ('ann', 9)");
    await equals(ann, cards([7, 9]));
    assert.doesNotMatch(ann.received, /MARKER/);
    assert.deepEqual([ann.resets, bob.resets], [2, 0]);

    await sql("RENAME TABLE shop.member TO shop.former; INSERT INTO shop.card VALUES (5, 7, 'MARKER')");
    await until("the rule fails closed", () => assert.equal(ann.statuses.at(-1), 503));
    assert.doesNotMatch(ann.received, /MARKER/);
    await sql("RENAME TABLE shop.former TO shop.member");
    await equals(ann, cards([7, 9]));
  },
});
await finish();
