import { expect, picture, test, world } from "./support.js";

const INTO_BJ = "sh.main to bj.main";

const direction = (page, name = INTO_BJ) => page.getByRole("article", { name });

test("a direction is paused and resumed with the keyboard alone", async ({ page }) => {
  await page.goto("/");
  await page.getByRole("link", { name: "orders" }).focus();
  await page.keyboard.press("Enter");
  await expect(page.getByRole("heading", { name: "orders", exact: true })).toBeVisible();
  const into = direction(page);
  const press = async (name) => {
    // The buttons are reached by Tab, whatever is redrawn meanwhile.
    for (let pressed = 0; pressed < 40; pressed++) {
      await page.keyboard.press("Tab");
      if (await into.getByRole("button", { name, exact: true }).evaluate((button) => button === document.activeElement)) break;
    }
    await page.keyboard.press("Enter");
    const dialog = page.getByRole("dialog");
    await expect(dialog).toContainText("orders to bj.main?");
    await page.keyboard.press("Escape");
    await expect(dialog).toBeHidden();
    await page.keyboard.press("Enter");
    await expect(dialog.getByRole("button", { name, exact: true })).toBeFocused();
    if (name === "Pause") await picture(page, "dialog");
    await page.keyboard.press("Enter");
    await expect(dialog).toBeHidden();
  };
  await into.getByRole("button", { name: "Pause" }).click();
  await expect(page.getByRole("dialog")).toBeVisible();
  await page.goBack();
  await expect(page.getByRole("dialog"), "it does not stay over another page").toHaveCount(0);
  await page.goForward();
  await press("Pause");
  await expect(into.locator(".badge")).toHaveText("paused");
  await world("sql/sh", "INSERT INTO shop.t (v) VALUES ('while it is paused')");
  await page.goto("/#/");
  await expect(page.getByText("orders to bj.main is paused")).toBeVisible();
  await expect(page.locator(".headline.is-paused h1")).toHaveText("1 direction is paused");
  await expect(page.locator(".headline")).toContainText("In the other directions, the lag is below");
  await picture(page, "overview-paused");
  await page.goto("/#/channel/orders");
  await press("Resume");
  await expect(into.locator(".badge")).toHaveText("running");
  await world("equal/sh", "shop.t");
});

test("a stopped direction says why, and its change is skipped once it was confirmed", async ({ page }) => {
  await world("sql/sh", "CREATE TABLE shop.missing (id INT PRIMARY KEY); INSERT INTO shop.missing VALUES (1)");
  await page.goto("/");
  await expect(page.getByRole("heading", { name: "1 problem needs attention" })).toBeVisible();
  await picture(page, "overview-stopped");
  await page.getByRole("link", { name: "orders to bj.main is stopped" }).click();
  const into = direction(page);
  await expect(into).toContainText("table-missing");
  await expect(direction(page, "bj.main to sh.main").locator(".badge")).toHaveText("running");
  await picture(page, "channel-stopped");
  await into.getByRole("button", { name: "Skip this transaction" }).click();
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText("bj.main will never receive this transaction");
  await dialog.getByRole("button", { name: "Skip permanently" }).click();
  await expect(dialog).toBeHidden();
  await expect(into.locator(".badge")).toHaveText("running");
  expect(await world("ask/bj", "SELECT COUNT(*) FROM weft.conflict WHERE verdict = 'skipped'")).toBe("1");
  await page.goto("/#/conflicts?instance=bj.main&table=shop.missing");
  await expect(page.getByRole("listitem").filter({ hasText: "A change from sh.main was skipped" })).toContainText("shop.missing");
  await world("sql/sh", "SET sql_log_bin = 0; DROP TABLE shop.missing");
});

test("a command that is refused says why, and changes nothing", async ({ page }) => {
  await world("sql/sh", "CREATE TABLE shop.later (id INT PRIMARY KEY); INSERT INTO shop.later VALUES (1)");
  await page.goto("/#/channel/orders");
  await direction(page).getByRole("button", { name: "Skip this transaction" }).click();
  // Somebody fixes it meanwhile.
  await world("sql/bj", "CREATE TABLE shop.later (id INT PRIMARY KEY)");
  await world("equal/sh", "shop.later");
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("button", { name: "Skip permanently" }).click();
  await expect(dialog.getByRole("alert")).toContainText("is no longer stopped at");
  await picture(page, "refused");
  await dialog.getByRole("button", { name: "Close" }).click();
  await expect(direction(page).locator(".badge")).toHaveText("running");
  expect(await world("ask/bj", "SELECT COUNT(*) FROM shop.later")).toBe("1");
});

test("a direction that stopped at a statement continues after it once that was done by hand, and not when one thinks better", async ({ page }) => {
  for (const site of ["sh", "bj"]) await world(`sql/${site}`, "CREATE TABLE shop.emptied (id INT PRIMARY KEY)");
  await world("sql/sh", "INSERT INTO shop.emptied VALUES (1)");
  await world("equal/sh", "shop.emptied");
  await world("sql/sh", "TRUNCATE TABLE shop.emptied; INSERT INTO shop.emptied VALUES (2)");
  await page.goto("/#/channel/orders");
  const into = direction(page);
  await expect(into).toContainText("TRUNCATE TABLE shop.emptied");
  const sent = [];
  page.on("request", (request) => request.method() === "POST" && sent.push(new URL(request.url()).pathname));
  const dialog = page.getByRole("dialog");
  const answer = async (name) => {
    await into.getByRole("button", { name: "Resume" }).click();
    await expect(dialog).toContainText("Make the same change at bj.main first");
    if (name === "Cancel") await picture(page, "resume");
    await dialog.getByRole("button", { name, exact: true }).click();
    await expect(dialog).toBeHidden();
  };
  await answer("Cancel");
  expect(sent).toEqual([]);
  await world("sql/bj", "DELETE FROM shop.emptied");
  await answer("Resume");
  expect(sent).toEqual(["/v1/channels/orders/resume"]);
  await expect(into.locator(".badge")).toHaveText("running");
  await world("equal/sh", "shop.emptied");
  expect(await world("ask/bj", "SELECT id FROM shop.emptied")).toBe("2");
});
