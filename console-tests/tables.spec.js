import { expect, picture, test, world } from "./support.js";

const SETTINGS = 'between = ["sh.main", "bj.main"]\ntables = ["yard.*"]\nddl = "replicate"\nverify = { load = "50%", every = "20s" }\n';

test("what is held comes first and continues at a click, and each table says when it was equal", async ({ page }) => {
  const create = "SET sql_log_bin = 0; CREATE DATABASE yard; USE yard; CREATE TABLE logs (id INT PRIMARY KEY) SELECT seq id FROM seq_1_to_3";
  for (const site of ["sh", "bj"]) await world(`sql/${site}`, create);
  const dialog = page.getByRole("dialog");
  const confirm = async (verb) => {
    await dialog.getByRole("button", { name: verb }).click();
    await expect(dialog).toBeHidden();
  };
  await page.goto("/#/settings");
  await page.getByLabel("Name", { exact: true }).fill("yard");
  await page.getByRole("button", { name: "Edit as TOML" }).click();
  await page.getByLabel("Settings, in TOML").fill(SETTINGS);
  await page.getByRole("button", { name: "Preview the changes" }).click();
  await confirm("Apply");
  for (const name of ["sh.main to bj.main", "bj.main to sh.main"]) await expect(page.getByRole("article", { name }).locator(".badge")).toHaveText("running");
  const compared = page.getByRole("article", { name: "Continuous comparison" });
  await compared.getByText("1 table without a difference").click();
  await expect(compared.getByRole("listitem")).toContainText("last equal at");

  await page.getByRole("link", { name: "Tables", exact: true }).click();
  await expect(page.getByRole("row", { name: "yard.logs" }).locator("[data-name='last found equal']")).toContainText("UTC");

  const held = page.getByRole("article", { name: "yard.logs to bj.main" });
  const truncate = async () => {
    await world("sql/sh", "TRUNCATE yard.logs");
    await page.goto("/");
    await expect(held).toContainText("TRUNCATE yard.logs");
    await expect(held).toContainText("This deletes 3 rows at bj.main.");
  };
  await truncate();
  await expect(page.getByRole("heading", { level: 2 }).first()).toHaveText("Held tables");
  await picture(page, "held");
  await held.getByRole("button", { name: "Do not run" }).click();
  await expect(dialog).toContainText("differ");
  await confirm("Do not run");
  await expect(held).toHaveCount(0);
  await expect(page.getByRole("link", { name: "The sites of yard differ in yard.logs" })).toBeVisible();
  await picture(page, "overview-different");
  await page.goto("/#/channel/yard");
  await expect(compared.getByRole("listitem")).toContainText("3 rows differ");
  await picture(page, "channel-compared");

  await truncate();
  await held.getByRole("button", { name: "Run on bj.main" }).click();
  await picture(page, "held-pass");
  await confirm("Run on bj.main");
  await expect.poll(() => world("ask/bj", "SELECT COUNT(*) FROM yard.logs")).toBe("0");

  await expect(held).toHaveCount(0);
  await world("sql/sh", "INSERT INTO yard.logs VALUES (1), (2), (3)");
  await truncate();
  await world("sql/sh", "INSERT INTO yard.logs VALUES (4); TRUNCATE TABLE yard.logs; INSERT INTO yard.logs VALUES (5)");
  await expect(held).toContainText("TRUNCATE TABLE yard.logs", { timeout: 20_000 });
  await expect(held).toContainText("yard.logs (about");
  await page.getByRole("button", { name: "Run all" }).click();
  await expect(dialog.getByRole("listitem")).toHaveCount(2);
  await confirm("Run all");
  await expect.poll(() => world("ask/bj", "SELECT SUM(id) FROM yard.logs")).toBe("5");

  await page.goto("/#/history?channel=yard");
  for (const decision of ["skipped", "ran"]) await expect(page.getByRole("region", { name: "Event list" })).toContainText(`${decision} the held change`);

  await page.goto("/#/settings/yard");
  await page.getByRole("button", { name: "Remove the channel" }).click();
  await confirm("Remove the channel");
  await expect(page.getByRole("heading", { name: "Replication is healthy" })).toBeVisible();
});
