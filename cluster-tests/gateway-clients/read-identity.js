// Claims and membership values match text exactly, although the columns' collation ignores case, accents and trailing spaces.

import assert from "node:assert/strict";

import { equals, follow, request } from "./electric.js";
import { finish, sql, steps, token } from "./support.js";
import { expect, insert, remove, update } from "./write-support.js";

const as = (sub) => token({ sub });
const SPELLINGS = ["ann", "Ann", "änn", "ann "];
const fill = (table, first) =>
  sql(`INSERT INTO shop.${table} VALUES ${SPELLINGS.map((name, at) => `(${first + at}, '${name}')`)}, (${first + 4}, 'bob')`);

/** Checks the ids that a user gets, from a snapshot of the rows 0 to 4 and from the changes of the rows 10 to 14. */
async function gets(table, expected, params = {}) {
  await sql(`DELETE FROM shop.${table}`);
  await fill(table, 0);
  const clients = Object.entries(expected).map(([sub, ids]) => [follow({ table, columns: ["id"], ...params }, as(sub)), ids]);
  for (const first of [null, 10]) {
    await (first && fill(table, first));
    for (const [client, ids] of clients) {
      await equals(client, `SELECT id FROM shop.${table} WHERE id % 10 IN (${[...ids, -1]})`);
    }
  }
  clients.forEach(([client]) => client.stop());
}

await steps({
  "a claim": () => gets("owned", { ann: [0], Ann: [1], änn: [2], "ann ": [3], ANN: [] }),
  "a client's condition uses the collation": () => gets("owned", { ann: [0] }, { where: "owner = 'ANN'" }),
  "a negated claim hides similar spellings too": () => gets("others", { Ann: [4], bob: [0, 1, 2, 3] }),
  "a membership": async () => {
    await sql("INSERT INTO shop.friend VALUES (1, 'eve', 'Ann'), (2, 'Eve', 'bob')");
    await gets("shared", { eve: [1], Eve: [4], EVE: [] });
  },
  "a negated membership applies to similar spellings too": () => gets("unblocked", { EVE: [], joe: [0, 1, 2, 3, 4] }),
  "a write": async () => {
    await expect(404, "not_found", [update("owned", { id: 0 }, { owner: "Ann" })], as("Ann"));
    await expect(404, "not_found", [remove("shared", { id: 0 })], as("eve"));
    await expect(403, "forbidden", [insert("owned", { id: 20, owner: "ann" })], as("Ann"));
    await expect(403, "forbidden", [insert("shared", { id: 20, owner: "Ann" })], as("EVE"));
    await expect(200, undefined, [insert("owned", { id: 20, owner: "Ann" })], as("Ann"));
    await expect(200, undefined, [remove("shared", { id: 1 })], as("eve"));
  },
  "other spellings of numbers and bytes": async () => {
    await sql("INSERT INTO shop.numbered VALUES (1), (42); INSERT INTO shop.bytes VALUES ('ann')");
    const read = (table, sub) => request({ table }, as(sub));
    assert.match((await read("numbered", "42")).text, /"42"/);
    for (const sub of ["042", "42.0", "true"]) {
      assert.equal((await read("numbered", sub)).status, 403);
    }
    assert.match((await read("bytes", "ann")).text, /0x616E6E/);
    assert.doesNotMatch((await read("bytes", "0x616E6E")).text, /"key"/);
  },
});
await finish();
