import { expect, picture, test, world } from "./support.js";

test("both sides are compared, and what differs is named and repaired", async ({ page }) => {
  await page.goto("/#/channel/orders");
  await page.getByRole("link", { name: "Compare both sides" }).click();
  await page.getByRole("button", { name: "Compare now" }).click();
  const run = page.locator(".run");
  await expect(run.first().locator(".badge")).toHaveText("identical");
  // A change that the binlog does not have arrives nowhere.
  await world("sql/bj", "SET sql_log_bin = 0; UPDATE shop.users SET city = 'Rye' WHERE id = 1");
  await page.getByRole("button", { name: "Compare now" }).click();
  await expect(run.first().locator(".badge")).toHaveText("different");
  await expect(run.first().locator(".keys")).toContainText("id = 1differs in city");
  await picture(page, "verify");
  const metrics = await page.request.get("/metrics");
  expect(await metrics.text()).toMatch(/^weft_verify_different\w*\{channel="orders",.*\} 1$/m);

  await run.first().getByRole("button", { name: "bj.main is right" }).click();
  await expect(page.getByRole("dialog")).toContainText("id = 1 is written at sh.main");
  const city = () => world("ask/sh", "SELECT city FROM shop.users WHERE id = 1");
  expect(await city()).not.toBe("Rye");
  await picture(page, "repair");
  await page.getByRole("button", { name: "Repair it" }).click();
  await expect(run.first().locator(".keys")).toContainText("repaired");
  expect(await city()).toBe("Rye");
});

test("a comparison is stopped, and another one is refused meanwhile", async ({ page }) => {
  // A table that somebody has locked is waited for.
  await world("hold/sh", "LOCK TABLES shop.users WRITE");
  await page.goto("/#/verify");
  await page.getByRole("button", { name: "Compare now" }).click();
  const run = page.locator(".run").first();
  await expect(run.locator(".badge")).toHaveText("comparing");
  // All tables but that one are done.
  const progress = run.getByRole("progressbar", { name: "tables compared" });
  const places = () => progress.evaluate((bar) => bar.max - bar.value);
  await expect.poll(places).toBe(1);
  await expect(run).toContainText(/([1-9]\d*) of \d+ tables/);
  await picture(page, "verify-progress");
  const second = await page.request.post("/v1/verify", { data: { channel: "orders" } });
  expect(second.status()).toBe(409);
  await run.getByRole("button", { name: "Stop" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Stop it" }).click();
  await expect(run.locator(".badge")).toHaveText("stopped");
  await world("release/sh");
});
