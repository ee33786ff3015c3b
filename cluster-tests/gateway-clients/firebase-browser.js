// Runs Firebase's unmodified SDK and an EventSource in Chromium.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { finish, launchBrowser, sql, token, urls } from "./support.js";

/** The browser builds of the SDK and its dependencies. */
const MODULES = {
  "@firebase/app": "@firebase/app/dist/esm/index.esm.js",
  "@firebase/component": "@firebase/component/dist/esm/index.esm.js",
  "@firebase/database": "@firebase/database/dist/index.esm.js",
  "@firebase/logger": "@firebase/logger/dist/esm/index.esm.js",
  "@firebase/util": "@firebase/util/dist/index.esm.js",
  idb: "idb/build/index.js",
};

const browser = await launchBrowser();
const page = await browser.newPage();
page.on("pageerror", (error) => console.error(error));
await page.route(`${urls[0]}/modules/**`, async (route) => {
  const file = new URL(route.request().url()).pathname.replace("/modules/", "node_modules/");
  await route.fulfill({ contentType: "text/javascript", body: await readFile(file) });
});
// Any document of the gateway gives the page an origin that the application allows.
await page.goto(`${urls[0]}/readyz`);
const imports = Object.fromEntries(Object.entries(MODULES).map(([name, file]) => [name, `/modules/${file}`]));
await page.addScriptTag({ type: "importmap", content: JSON.stringify({ imports }) });

await page.evaluate(async (mockUserToken) => {
  const { initializeApp } = await import("@firebase/app");
  const { connectDatabaseEmulator, getDatabase, onValue, ref, set } = await import("@firebase/database");
  const db = getDatabase(initializeApp({ databaseURL: `ws://${location.host}?ns=shop` }));
  connectDatabaseEmulator(db, location.hostname, Number(location.port), { mockUserToken });
  window.seen = { socket: [], stream: [] };
  onValue(ref(db, "todo/1/title"), (snapshot) => window.seen.socket.push(snapshot.val()));
  await set(ref(db, "todo/1"), { list_id: 7, title: "from the browser" });
  const stream = new EventSource(`/todo/1/title.json?ns=shop&auth=${mockUserToken}`);
  stream.addEventListener("put", (event) => window.seen.stream.push(JSON.parse(event.data).data));
}, token({ sub: "ann", lists: [7] }));

await page.waitForFunction(() => window.seen.stream.length === 1);
await sql("UPDATE shop.todo SET title = 'from the database'");
await page.waitForFunction(() => Object.values(window.seen).every((values) => values.at(-1) === "from the database"));
const expected = ["from the browser", "from the database"];
assert.deepEqual(await page.evaluate(() => window.seen), { socket: expected, stream: expected });
await browser.close();
await finish();
