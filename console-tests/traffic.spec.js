// Switchovers and home maps. These tests make servers read-only, so they have sites of their own.

import { expect, picture, test, world } from "./support.js";

const MAP = `
[homes.users]
channel = "orders"
tables = { "shop.users" = "id" }
by = "modulo"
buckets = 16
initial = { sh = "0-7", bj = "8-15" }
drain = "0s"
`;

const dialog = (page) => page.getByRole("dialog");
const region = (page, name) => page.getByRole("region", { name, exact: true });
const state = (page, instance) => page.getByRole("article", { name: instance, exact: true }).locator(".badge");
const readOnly = (site) => world(`ask/${site}`, "SELECT @@GLOBAL.read_only + 0");

async function direction(page, verb) {
  const response = await page.request.post(`/v1/channels/orders/${verb}`, { data: { to: "bj.main" } });
  expect(response.ok(), await response.text()).toBe(true);
}

async function start(page, to, timeout) {
  await page.getByLabel(/^Timeout/).fill(timeout);
  await page.getByRole("button", { name: `Move all writes to ${to}` }).click();
}

async function switchOver(page, to) {
  await start(page, to, "5m");
  await expect(dialog(page)).toContainText("All checks have passed.");
  await dialog(page).getByRole("button", { name: "Switch over" }).click();
  await expect(dialog(page)).toBeHidden();
}

test("a switchover that waits is followed and aborted", async ({ page }) => {
  await page.goto("/#/channel/orders");
  await page.getByRole("link", { name: "Switchover" }).click();
  await expect(state(page, "sh.main")).toHaveText("accepts writes");
  await direction(page, "pause");
  await switchOver(page, "bj.main");
  await expect(region(page, "Running switchover")).toContainText("preparing");
  await expect(region(page, "Running switchover")).toContainText("paused");
  await picture(page, "switchover-waiting");
  await page.getByRole("button", { name: "Abort the switchover" }).click();
  await dialog(page).getByRole("button", { name: "Abort" }).click();
  await expect(region(page, "Last switchover").locator(".badge")).toHaveText("aborted");
  expect(await readOnly("sh")).toBe("0");
  await direction(page, "resume");
});

test("a refusal is shown before anything changes", async ({ page }) => {
  await world("sql/sh", "CREATE DATABASE crm; CREATE TABLE crm.leads (id INT PRIMARY KEY)");
  await page.goto("/#/switchover/orders");
  await start(page, "bj.main", "");
  await expect(dialog(page).getByRole("alert")).toContainText("crm.leads");
  await expect(dialog(page).getByRole("button", { name: "Switch over" })).toHaveCount(0);
  await world("sql/sh", "DROP DATABASE crm");
});

test("the writes are moved, and forced back when the new site is lost", async ({ page }) => {
  await page.goto("/#/switchover/orders");
  await world("sql/sh", "INSERT INTO shop.users (id) VALUES (16)");
  await switchOver(page, "bj.main");
  await expect(region(page, "Last switchover").locator(".badge")).toHaveText("done");
  await expect(page.locator(".figure", { hasText: "writes were closed for" })).toContainText(/\d m?s/);
  await expect(state(page, "sh.main")).toHaveText("fenced");
  await expect(page.getByRole("button", { name: "Move all writes to bj.main" })).toHaveCount(0);
  expect([await readOnly("sh"), await readOnly("bj")]).toEqual(["1", "0"]);
  expect(await world("ask/bj", "SELECT id FROM shop.users WHERE id = 16")).toBe("16");
  await picture(page, "switchover-done");

  await world("kill/bj");
  await expect(state(page, "bj.main")).toHaveText("unknown");
  await page.getByLabel("Force it").check();
  await start(page, "sh.main", "1s");
  await expect(dialog(page)).toContainText("sh.main may lack what bj.main committed");
  await dialog(page).getByRole("button", { name: "Force the switchover" }).click();
  await expect(region(page, "Last switchover")).toContainText("bj.main is not fenced");
  await expect(state(page, "sh.main")).toHaveText("accepts writes");
  await picture(page, "switchover-forced");
  await world("start/bj");
  await expect(state(page, "bj.main")).toHaveText("fenced");
  await expect(page.getByText("bj.main is not fenced")).toHaveCount(0);
});

test("a home map shows its ranges, misrouted writes and moving buckets", async ({ page }) => {
  for (const site of ["sh", "bj"]) await world(`sql/${site}`, "SET GLOBAL read_only = OFF");
  await world("apply/sh", MAP);
  await page.goto("/");
  await expect(page.getByRole("article", { name: "Home map users" })).toContainText("bj: 8 buckets");
  await picture(page, "overview-homes");
  await page.getByRole("link", { name: "users", exact: true }).click();
  const ranges = region(page, "Buckets").locator("tbody tr");
  await expect(ranges).toHaveText([/^0-7\s*sh\s*open$/, /^8-15\s*bj\s*open$/]);
  await expect(region(page, "Misrouted writes")).toContainText("No misrouted writes");
  await world("sql/sh", "INSERT INTO shop.users (id) VALUES (32), (41)");
  await expect(region(page, "Misrouted writes").locator("tbody tr")).toHaveText([/shop\.users\s*id = 41\s*sh\.main\s*9\s*misrouted/]);

  // A guarded transaction keeps the buckets from closing.
  await world("hold/sh", "BEGIN; SELECT writable FROM weft.home WHERE map = 'users' AND bucket = 6 LOCK IN SHARE MODE");
  const move = () => page.request.post("/v1/homes/users/moves", { data: { buckets: "6-7", to: "bj", timeout: "1s" } });
  await expect.poll(async () => (await move()).status()).toBe(202);
  await expect(page.getByText("2 buckets are moving to bj")).toBeVisible();
  await expect(ranges).toHaveText([/^0-5\s*sh\s*open$/, /^6-7\s*bj\s*moving$/, /^8-15\s*bj\s*open$/]);
  await picture(page, "homes");
  await world("release/sh");
  await expect(ranges).toHaveText([/^0-5\s*sh\s*open$/, /^6-15\s*bj\s*open$/]);
});
