// Looks at an application in the web console, while its table `shop.todo` cannot be served.

import assert from "node:assert/strict";
import { finish, input, launchBrowser } from "./support.js";

const browser = await launchBrowser();
const page = await browser.newPage();
const errors = [];
page.on("pageerror", (error) => errors.push(error));

await page.goto(input.admin);
await page.getByRole("link", { name: "Application shop at sh-1 cannot serve shop.todo" }).waitFor();
const summary = page.getByRole("article", { name: "Application shop" });
assert.match(await summary.innerText(), /sh\.main at sh-1[^]*degraded[^]*subscription/);

async function fitsWideAndNarrow(name) {
  for (const width of [1280, 360]) {
    await page.setViewportSize({ width, height: 900 });
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} fits into ${width} pixels`);
    await page.screenshot({ path: `../../target/console/gateway/${name}-${width}.png`, fullPage: true });
  }
}

await fitsWideAndNarrow("overview");
await summary.getByRole("link", { name: "shop" }).click();
await page.getByText("Clients cannot use shop.todo").waitFor();
assert.match(await page.getByRole("article", { name: "sh-1" }).innerText(), /no column title[^]*sockets and streams[^]*shop\.message/i);
await fitsWideAndNarrow("app");
assert.deepEqual(errors, []);
await browser.close();
await finish();
