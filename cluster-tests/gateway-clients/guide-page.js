// Follows docs/guides/build-a-live-page.md with its own code blocks. Only the ports differ.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";

import { finish, input, launchBrowser, query, sql, until } from "./support.js";

const guide = readFileSync("../../docs/guides/build-a-live-page.md", "utf8").replace(
  /\b\d{4}\b/g,
  (port) => input.ports[port] ?? port,
);
const blocks = (language) =>
  [...guide.matchAll(new RegExp(`^( *)\`\`\`${language}\\n(.*?)^\\1\`\`\``, "gms"))].map(([, indent, text]) =>
    text.replace(new RegExp(`^${indent}`, "gm"), ""),
  );
const [[table, account, change], [makeToken, runWeft, servePage]] = [blocks("sql"), blocks("sh")];
const [check, runNode] = runWeft.trim().replaceAll("weft ", `${input.program} `).split("\n");

process.chdir(input.directory);
const started = [];
process.on("exit", () => started.forEach((child) => child.kill("SIGKILL")));
const start = (command) => started[started.push(spawn("sh", ["-c", `exec ${command}`], { stdio: "ignore" })) - 1];

await sql("CREATE USER weft@'%' IDENTIFIED BY 'secret'; GRANT ALL ON weft.* TO weft@'%'");
await sql("GRANT SELECT, REPLICATION SLAVE, BINLOG MONITOR, SLAVE MONITOR ON *.* TO weft@'%'");
await sql(table.trim());
await sql(account.trim());
writeFileSync("weft.pw", "secret\n");
writeFileSync("shop.pw", "choose-a-password\n");
execFileSync("sh", ["-c", makeToken]);
writeFileSync("weft.toml", blocks("toml")[0]);
writeFileSync("page/index.html", blocks("html")[0]);
execFileSync("sh", ["-c", check], { stdio: ["ignore", 2, 2] });
const node = start(runNode);
start(servePage);

const browser = await launchBrowser();
const context = await browser.newContext();
const [first, second] = [await context.newPage(), await context.newPage()];
for (const page of [first, second]) {
  await until("the page has loaded weft.js", async () => {
    await page.goto(`http://localhost:${input.ports[8000]}`, { waitUntil: "load" });
    await page.waitForFunction(() => document.querySelector("form").onsubmit, null, { timeout: 2000 });
  });
}
const shows = (page, items) =>
  until(`a window shows ${items}`, async () =>
    assert.deepEqual((await page.locator("li").allTextContents()).sort(), items),
  );

async function add(title) {
  await first.fill("input", title);
  await first.press("input", "Enter");
}

await add("Tea");
await until("the table has the item", async () =>
  assert.deepEqual(await query("SELECT title FROM shop.todo"), ["Tea"]),
);
await shows(second, ["☐ Tea"]);
await sql(change.trim());
await shows(second, ["☑ Tea"]);

node.kill("SIGINT");
await once(node, "exit");
await add("Rice");
await shows(first, ["☐ Rice", "☑ Tea"]);
start(runNode);
await until("the table has both items", async () => assert.equal((await query("SELECT 1 FROM shop.todo")).length, 2));
await browser.close();
await finish();
