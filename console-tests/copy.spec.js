import { expect, picture, test, world } from "./support.js";

test("a table is copied on a click, says what it waits for, and can be stopped", async ({ page, request }) => {
  const create = "SET sql_log_bin = 0; USE shop; CREATE TABLE stock (id INT PRIMARY KEY)";
  await world("sql/sh", `${create} SELECT seq id FROM seq_1_to_12000`);
  await world("sql/bj", create);
  await world("hold/bj", "BEGIN; INSERT INTO shop.stock VALUES (11000)");
  await page.goto("/#/channel/orders");
  const into = page.getByRole("article", { name: "sh.main to bj.main" });
  const dialog = page.getByRole("dialog");
  const copy = async () => {
    await into.getByRole("button", { name: "Copy tables" }).click();
    await expect(dialog).toContainText("shop.users will be compared");
    await picture(page, "copy-plan");
    await dialog.getByRole("button", { name: "Copy them" }).click();
    await expect(dialog).toBeHidden();
  };
  await copy();
  await expect(into.locator(".badge")).toHaveText("copying");
  await expect(into.getByRole("listitem").first()).toContainText("another session holds locks");
  await picture(page, "channel-copying");
  await into.getByRole("button", { name: "Stop the copy" }).click();
  await dialog.getByRole("button", { name: "Stop it" }).click();
  await expect(into.locator(".badge")).toHaveText("running");
  await world("release/bj");

  await world("hold/bj", "LOCK TABLES shop.stock WRITE");
  const { id } = await (await request.post("/v1/repairs", { data: { channel: "orders" } })).json();
  await expect(page.getByRole("article", { name: "Repair" })).toContainText("time left");
  await picture(page, "channel-repairing");
  await request.delete(`/v1/repairs/${id}`);
  await world("release/bj");

  await world("sql/bj", "SET sql_log_bin = 0; TRUNCATE shop.stock");
  await copy();
  await expect(into).toContainText(/Tables copied: (\d+) of \1/);
  expect(await world("ask/bj", "SELECT COUNT(*) FROM shop.stock")).toBe("12000");
  for (const site of ["sh", "bj"]) await world(`sql/${site}`, "SET sql_log_bin = 0; DROP TABLE shop.stock");
});
