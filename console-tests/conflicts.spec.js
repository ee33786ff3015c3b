import { expect, picture, test, world } from "./support.js";

// Both sites changed the same three rows while neither heard of the other; bj was later.

/** Earlier tests leave entries about other tables in the conflict log. */
const ofUsers = (page) => page.locator(".conflict", { hasText: "shop.users" });

test("conflicts show both rows, with what differs, whatever is in them", async ({ page }) => {
  await page.goto("/#/conflicts?instance=bj.main");
  const conflicts = ofUsers(page);
  await expect(conflicts).toHaveCount(3);
  const hostile = conflicts.filter({ hasText: "id = 1" });
  // It is text, and no picture that does not load.
  await expect(hostile.getByRole("cell", { name: "<img src=x onerror=alert(1)>" })).toBeVisible();
  await expect(hostile.locator(".differs")).toHaveCount(2);
  await expect(hostile.locator(".differs", { hasText: "name" })).toContainText("Anna");
  await expect(hostile.locator("summary")).toHaveText("3 equal columns");
  await expect(conflicts.filter({ hasText: "id = 3" })).toContainText("deleted");
  await picture(page, "conflicts");
  await page.getByLabel("Key or value").fill("Bath");
  await page.getByRole("button", { name: "Show", exact: true }).click();
  await expect(conflicts).toHaveCount(1);
  await expect(conflicts).toContainText("id = 2");
  await page.getByLabel("Key or value").fill("id = 3");
  await page.keyboard.press("Enter");
  await expect(conflicts.getByRole("heading")).toHaveText(["shop.users id = 3"]);
  await page.getByLabel("Key or value").fill("");
  await page.getByLabel("Table").fill("shop.none");
  await page.keyboard.press("Enter");
  await expect(page.getByText("No entry matches these filters.")).toBeVisible();
  await page.getByLabel("Recorded at").selectOption("sh.main");
  await page.getByLabel("Table").fill("users");
  await page.keyboard.press("Enter");
  await expect(conflicts).toHaveCount(3);
});

test("the other row is taken, comes to all sites, and is taken only while nothing came after it", async ({ page }) => {
  await page.goto("/#/conflicts?instance=sh.main");
  const take = async (key) => {
    await ofUsers(page).filter({ hasText: key }).getByRole("button", { name: /^Restore the row|^Apply the delete/ }).click();
    return page.getByRole("dialog");
  };
  const dialog = await take("id = 1");
  await expect(dialog).toContainText("Restore the row from sh.main?");
  await dialog.getByRole("button", { name: "Restore this row" }).click();
  await expect(dialog).toBeHidden();
  await expect(ofUsers(page).filter({ hasText: "id = 1" })).toContainText("was restored by an operator");
  await world("equal/sh", "shop.users");
  const row = "SELECT CONCAT_WS(' ', name, score = CAST(0.1 AS FLOAT), HEX(photo)) FROM shop.users WHERE id = 1";
  expect(await world("ask/sh", row)).toBe("<img src=x onerror=alert(1)> 1 00FF");

  await world("sql/sh", "UPDATE shop.users SET city = 'Deal' WHERE id = 2");
  await world("equal/sh", "shop.users");
  const late = await take("id = 2");
  await late.getByRole("button", { name: "Restore this row" }).click();
  await expect(late.getByRole("alert")).toContainText("the row was changed after this conflict");
  await late.getByRole("button", { name: "Close" }).click();
  expect(await world("ask/bj", "SELECT city FROM shop.users WHERE id = 2")).toBe("Deal");
  await page.reload();
  const changed = ofUsers(page).filter({ hasText: "id = 2" });
  await expect(changed).toContainText("The row has changed again");
  await expect(changed).not.toContainText("Current row");
  await expect(changed.getByRole("button")).toHaveCount(0);

  // The conflict log of the other site is read and used by way of this one.
  await page.goto("/#/conflicts?instance=bj.main");
  await expect(ofUsers(page).filter({ hasText: "id = 1" })).toContainText("The row that lost was restored, and is the current row.");
  const gone = await take("id = 3");
  await gone.getByRole("button", { name: "Delete the row" }).click();
  await expect(gone).toBeHidden();
  await world("equal/sh", "shop.users");
  expect(await world("ask/sh", "SELECT COUNT(*) FROM shop.users WHERE id = 3")).toBe("0");
});

test("new conflicts are offered, and older ones come when they are asked for", async ({ page }) => {
  const [many, shown] = [25, 20];
  await world("sql/sh", `USE shop; INSERT INTO t (v) SELECT 'alike' FROM seq_1_to_${many}`);
  await world("equal/sh", "shop.t");
  await page.goto("/#/conflicts?instance=bj.main");
  const conflicts = page.locator(".conflict");
  await expect(conflicts.first()).toBeVisible();
  const before = await conflicts.count();

  // Neither site hears of what the other one writes meanwhile.
  const tell = async (verb) => {
    for (const to of ["sh.main", "bj.main"]) {
      const answer = await page.request.post(`/v1/channels/orders/${verb}`, { data: { to } });
      expect(answer.status(), await answer.text()).toBe(200);
    }
  };
  await tell("pause");
  for (const site of ["sh", "bj"]) await world(`sql/${site}`, `UPDATE shop.t SET v = 'by ${site}' WHERE v = 'alike'`);
  await tell("resume");
  await page.getByRole("button", { name: `Show ${many} new conflicts` }).click();
  await expect(conflicts).toHaveCount(shown);
  await expect(conflicts.first()).toContainText("by sh");
  await expect(page.getByRole("button", { name: /^Show .* new/ })).toHaveCount(0);
  const older = page.getByRole("button", { name: "Show older entries" });
  await older.scrollIntoViewIfNeeded();
  await picture(page, "conflicts-many");
  await older.dblclick();
  await expect(conflicts).toHaveCount(before + many);
  await expect(older).toHaveCount(0);
});

test("the conflict log appears by itself after an outage, with a collided value and trailing spaces in view", async ({ page }) => {
  const side = (row) => ({ row, too_long: false, time_ms: 1, instance: null });
  const eviction = { id: 1, time_ms: 1, channel: "orders", table: "shop.u", key: { id: "1" }, verdict: "local-evicted", incoming: side({ id: "2", mail: "x@y", v: "a " }), local: side({ id: "1", mail: "x@y", v: "a" }) };
  let answer = { status: 409, json: { detail: "bj.main does not respond." } };
  await page.route("**/v1/conflicts?*", (route) => route.fulfill(answer));
  await page.goto("/#/conflicts?instance=bj.main");
  await expect(page.getByRole("main").getByRole("alert")).toContainText("bj.main does not respond.");
  answer = { json: { conflicts: [eviction] } };
  await expect(page.getByRole("cell", { name: "x@y" })).toHaveCount(2);
  await expect(page.locator(".differs").last().getByRole("cell")).toHaveText(['"a " with white space', "a"]);
});
