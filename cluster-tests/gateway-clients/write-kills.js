// Fifty clients of weft.js write through a load balancer while each of three nodes is killed, and while a
// replica is promoted.

import assert from "node:assert/strict";

import { connect } from "../../clients/js/weft.js";
import { ask, finish, input, query, token, until } from "./support.js";

let isWriting = true;
let acknowledgedCount = 0;

/** Returns the numbers of the acknowledged writes. Every fifth write breaks the rule with its second row. */
async function writeAs(author) {
  const db = connect(`${input.url}/v1/apps/shop`, { token: token({ sub: author }) });
  const acknowledged = [];
  const write = (n) => {
    const written = db.write((tx) => {
      tx.insert("journal", { author, n });
      if (n % 5 === 0) tx.insert("journal", { author: "somebody else", n });
    });
    if (n % 5 === 0) return assert.rejects(written, { code: "forbidden" });
    return written.then(() => (acknowledged.push(n), acknowledgedCount++));
  };
  for (let n = 1; isWriting; n += 3) await Promise.all([write(n), write(n + 1), write(n + 2)]);
  return acknowledged;
}

async function progress() {
  const before = acknowledgedCount;
  await until("more writes are acknowledged", () => assert.ok(acknowledgedCount > before + 200));
}

const authors = Array.from({ length: 50 }, (_, at) => `user-${at}`);
const writing = Promise.all(authors.map(writeAs));
for (const node of [0, 1, 2]) {
  await progress();
  await ask({ do: "kill", node });
  await progress();
  await ask({ do: "start", node });
}
await ask({ do: "promote" });
await progress();
isWriting = false;

const acknowledged = await writing;
const rows = (await query("SELECT author, n FROM shop.journal ORDER BY id")).map((row) => row.split("|"));
for (const [at, author] of authors.entries()) {
  assert.ok(acknowledged[at].length > 0, `${author} has written nothing`);
  assert.deepEqual(
    rows.filter(([own]) => own === author).map(([, n]) => Number(n)),
    acknowledged[at],
    author,
  );
}
assert.equal(rows.length, acknowledgedCount);
console.log(`${acknowledgedCount} writes were acknowledged, and each is stored once and in order`);
await finish();
