// Two Chromium windows use weft.js at two sites. One loses its gateway, edits, and is reloaded before it reconnects.

import assert from "node:assert/strict";

import { ask, finish, launchBrowser, query, sql, steps, token, until, urls } from "./support.js";

const browser = await launchBrowser();

/** A browser profile whose pages come from a site's gateway address. While `isOffline` is set, they cannot reach the application. */
async function profile(site) {
  const own = {
    context: await browser.newContext(),
    url: urls[site],
    isOffline: false,
    losesReplies: false,
    writesSent: 0,
  };
  await own.context.route(`${own.url}/v1/**`, async (route) => {
    if (own.isOffline) return route.abort();
    if (!route.request().url().endsWith("/write")) return route.continue();
    own.writesSent++;
    if (!own.losesReplies) return route.continue();
    const headers = { authorization: await route.request().headerValue("authorization") };
    await fetch(route.request().url(), { method: "POST", headers, body: route.request().postData() });
    return route.abort();
  });
  return own;
}

/** Loads the page anew, or in a new tab, and subscribes to list 7. */
async function load({ context, url }, sub, page) {
  page ??= await context.newPage();
  await page.goto(`${url}/readyz`);
  await page.evaluate(
    async (token) => {
      const { connect } = await import("/weft.js");
      window.errors = [];
      window.db = connect(`${location.origin}/v1/apps/shop`, {
        token,
        onError: (error) => window.errors.push(error.code),
      });
      window.db.shape("shop.todo", { list_id: 7 }).subscribe((rows) => (window.rows = rows));
    },
    token({ sub, lists: [7] }),
  );
  return page;
}

const shown = (page) => page.evaluate(() => window.rows?.map((row) => `${row.id}|${row.title}`));
const stored = (site) => query("SELECT id, title FROM shop.todo ORDER BY id", site);
const shows = (page, rows) => until(`a window shows ${rows}`, async () => assert.deepEqual(await shown(page), rows));
const pending = (page, count) =>
  until(`${count} writes wait`, async () => assert.equal(await page.evaluate(() => window.db.status.pending), count));
const write = (page, op, ...given) =>
  page.evaluate(([op, given]) => void window.db.write((tx) => tx[op](...given)), [op, given]);

/** Waits until IndexedDB has this many rows and unfinished writes. */
function persisted(page, counts) {
  const read = async () => {
    const result = (request) => new Promise((resolve) => (request.onsuccess = () => resolve(request.result)));
    const db = await result(indexedDB.open((await indexedDB.databases())[0].name));
    const [rows, writes] = await Promise.all(
      ["rows", "writes"].map((name) => result(db.transaction(name).objectStore(name).getAll())),
    );
    db.close();
    return [rows.length, writes.filter((one) => !one.outcome).length];
  };
  return until("IndexedDB is current", async () => assert.deepEqual(await page.evaluate(read), counts));
}

async function allAgree(pages) {
  return until("all windows equal both databases", async () => {
    const rows = await stored(0);
    for (const other of [await stored(1), ...(await Promise.all(pages.map(shown)))]) assert.deepEqual(other, rows);
    return rows;
  });
}

await sql("INSERT INTO shop.todo (id, list_id, title) VALUES (1, 7, 'one'), (2, 7, 'two'), (3, 7, 'three')");
const [sh, bj] = [await profile(0), await profile(1)];
const [ann, bob] = [await load(sh, "ann"), await load(bj, "bob")];

await steps({
  async "edits that conflict end equal"() {
    await Promise.all([ann, bob].map((page) => shows(page, ["1|one", "2|two", "3|three"])));
    await Promise.all([
      write(ann, "update", "todo", { id: 1 }, { title: "ann" }),
      write(bob, "update", "todo", { id: 1 }, { title: "bob" }),
    ]);
    await Promise.all([pending(ann, 0), pending(bob, 0)]);
    assert.match((await allAgree([ann, bob]))[0], /^1\|(ann|bob)$/);
  },

  async "rows and unsent writes survive a reload while offline"() {
    const [first] = await shown(bob);
    await persisted(bob, [3, 0]);
    bj.isOffline = true;
    await load(bj, "bob", bob);
    await write(bob, "update", "todo", { id: 2 }, { title: "bob, offline" });
    await write(bob, "update", "todo", { id: 3 }, { title: "too late" });
    await write(bob, "insert", "todo", { id: 4, list_id: 7, title: "new" });
    await persisted(bob, [3, 3]);
    await write(ann, "update", "todo", { id: 2 }, { title: "ann, online" });
    await write(ann, "delete", "todo", { id: 3 });
    await until("site bj has the edits of site sh", async () =>
      assert.deepEqual(await stored(1), [first, "2|ann, online"]),
    );
    await load(bj, "bob", bob);
    await shows(bob, [first, "2|bob, offline", "3|too late", "4|new"]);

    const stranger = await load(bj, "eve");
    await until("the stranger is offline", async () =>
      assert.equal(await stranger.evaluate(() => window.db.status.online), false),
    );
    assert.deepEqual([await shown(stranger), await stranger.evaluate(() => window.db.status.pending)], [undefined, 0]);
    await stranger.evaluate(() => window.db.close({ erase: true }));
    await stranger.close();

    bj.isOffline = false;
    await pending(bob, 0);
    assert.deepEqual((await allAgree([ann, bob])).slice(1), ["2|bob, offline", "4|new"]);
    assert.deepEqual(await bob.evaluate(() => window.errors), ["not_found"]);
  },

  async "a write whose reply was lost is applied once after a reload"() {
    bj.losesReplies = true;
    await write(bob, "insert", "journal", { author: "bob", n: 1 });
    await until("the write is stored", async () =>
      assert.deepEqual(await query("SELECT n FROM shop.journal", 1), ["1"]),
    );
    await load(bj, "bob", bob);
    await pending(bob, 1);
    bj.losesReplies = false;
    await pending(bob, 0);
    assert.deepEqual(
      [await query("SELECT n FROM shop.journal", 1), await bob.evaluate(() => window.errors)],
      [["1"], []],
    );
  },

  async "one tab sends the writes of all, and another takes over"() {
    const second = await load(sh, "ann");
    const sentBefore = sh.writesSent;
    await second.evaluate(() => window.db.write((tx) => tx.insert("todo", { id: 5, list_id: 7, title: "second tab" })));
    assert.equal(sh.writesSent, sentBefore + 1);
    await ann.close();
    await ask({ do: "kill", node: 0 });
    await write(second, "delete", "todo", { id: 4 });
    await ask({ do: "start", node: 0 });
    await pending(second, 0);
    assert.deepEqual((await allAgree([second, bob])).slice(2), ["5|second tab"]);
  },
});
await browser.close();
await finish();
