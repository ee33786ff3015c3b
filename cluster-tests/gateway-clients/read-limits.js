// The application shop allows five subscriptions, and three for each user. The application blog has the defaults.

import assert from "node:assert/strict";

import { equals, follow, request, shapeUrl } from "./electric.js";
import { finish, sql, token, until, urls } from "./support.js";

const tag = { table: "tag" };
const [ann, bob, eve] = ["ann", "bob", "eve"].map((sub) => token({ sub }));
const { offset } = await request(tag);
const aborter = new AbortController();

/** Keeps a live request open. It is sent again if another request had briefly taken its place. */
async function park(user) {
  while (!aborter.signal.aborted) {
    await request({ ...tag, offset, live: "true" }, user, shapeUrl(), aborter.signal).catch(() => null);
  }
}

async function waitForLimit(user, words) {
  await until(`the limit of ${words} is reached`, async () => {
    const response = await request(tag, user);
    assert.deepEqual([response.status, response.headers.get("retry-after")], [429, "1"]);
    assert.ok(response.text.includes(words), response.text);
  });
}

[ann, ann, ann].forEach(park);
await waitForLimit(ann, "the user");
assert.equal((await request(tag, bob)).status, 200);
[bob, bob].forEach(park);
await waitForLimit(eve, "the application");

const readers = Array.from({ length: 20 }, () => follow({ table: "number" }, undefined, shapeUrl(urls[0], "blog")));
await sql("DELETE FROM shop.number WHERE n > 5");
for (const reader of readers) {
  await equals(reader, "SELECT n FROM shop.number");
  assert.ok(reader.statuses.every((status) => status === 200));
}
await waitForLimit(eve, "the application");

aborter.abort();
await until("closed connections free their places", async () => assert.equal((await request(tag, ann)).status, 200));
await finish();
