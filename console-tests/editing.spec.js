import { readFile } from "node:fs/promises";
import { expect, picture, test, world } from "./support.js";

const ENDS = 'from = "sh.main"\nto = "bj.main"\n';

const dialog = (page) => page.getByRole("dialog");
const preview = (page) => page.getByRole("button", { name: "Preview the changes" }).click();
const settingsOf = async (page, name) => (await (await page.request.get(`/v1/channels/${name}`)).json()).settings;

async function typeNewChannel(page, name, text) {
  await page.goto("/#/settings");
  await page.getByLabel("Name", { exact: true }).fill(name);
  await page.getByRole("button", { name: "Edit as TOML" }).click();
  await page.getByLabel("Settings, in TOML").fill(text);
}

test.afterAll(() => world("apply/sh"));

test("a new channel cannot take the name of an existing one, and a TOML error names its line", async ({ page }) => {
  await typeNewChannel(page, "orders", `${ENDS}tables = ["other.*"]\n`);
  await preview(page);
  await expect(dialog(page).getByRole("alert")).toContainText("a channel named orders already exists");
  await dialog(page).getByRole("button", { name: "Close" }).click();
  await page.getByLabel("Settings, in TOML").fill(`${ENDS}tables = oops\n`);
  await expect(page.getByRole("region", { name: "Check results" })).toContainText("line 3");
});

test("a channel with an error is applied only after the error is accepted, and is part of the export", async ({ page }) => {
  for (const site of ["sh", "bj"]) await world(`sql/${site}`, "CREATE DATABASE heaps; CREATE TABLE heaps.old (v INT PRIMARY KEY) ENGINE = MyISAM");
  await typeNewChannel(page, "heaps", `${ENDS}tables = ["heaps.*"]\n[channels.heaps.limit]\nrows = 500\n`);
  await preview(page);
  const apply = dialog(page).getByRole("button", { name: "Apply" });
  await apply.click();
  await picture(page, "settings-accept");
  expect(await settingsOf(page, "heaps")).toBeUndefined();
  await dialog(page).getByRole("checkbox", { name: "Accept not-transactional" }).check();
  await apply.click();
  await expect(page.locator(".direction .badge")).toHaveText("running");
  expect(await settingsOf(page, "heaps")).toMatchObject({ accept: ["not-transactional"], limit: { rows: 500 } });

  await page.getByRole("link", { name: "Settings" }).click();
  await expect(page.getByLabel("Rows per second")).toHaveValue("500");
  await expect(page.getByRole("checkbox", { name: "heaps.old" })).toHaveAccessibleName(/0 rows at sh.main, 0 rows at bj.main/);
  await page.goto("/#/");
  await page.getByRole("link", { name: "Export the configuration" }).click();
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("link", { name: "Download weft.toml" }).click()]);
  const data = await readFile(await download.path(), "utf8");
  expect(data).toContain("[channels.heaps]");
  expect((await (await page.request.post("/v1/config?dry_run=true", { data })).json()).changes).toEqual([]);
});

test("edits survive leaving the page, and a preview does not undo a later change by somebody else", async ({ page }) => {
  await page.goto("/#/settings/orders");
  await page.getByLabel("Rows per second").fill("9000");
  await page.getByRole("link", { name: "Overview" }).click();
  await expect(page.getByRole("heading", { name: "Channels" })).toBeVisible();
  await page.goBack();
  await expect(page.getByLabel("Rows per second")).toHaveValue("9000");
  await preview(page);
  await expect(dialog(page).getByRole("list", { name: "What changes" })).toHaveText("+ channels.orders.limit.rows = 9000");
  const changed = { ...(await settingsOf(page, "orders")), shards: 3 };
  expect((await page.request.put("/v1/channels/orders", { data: changed })).ok()).toBe(true);
  await dialog(page).getByRole("button", { name: "Apply" }).click();
  await expect(dialog(page).getByRole("alert")).toContainText("somebody changed the configuration after your preview");
  expect(await settingsOf(page, "orders")).toEqual(changed);
});
