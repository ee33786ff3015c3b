import { expect, picture, test, world } from "./support.js";

test("a token is asked for, kept in the tab, and decides which buttons there are", async ({ page, context }) => {
  const answer = (status, body) => ({ status, contentType: "application/json", body: JSON.stringify(body) });
  let role = "viewer";
  await context.route("**/v1/**", async (route) => {
    const isKnown = route.request().headers().authorization === "Bearer right";
    if (!isKnown) return route.fulfill(answer(401, { title: "unauthorized", detail: "send a token" }));
    if (route.request().url().endsWith("/v1/session")) return route.fulfill(answer(200, { name: "oncall", role, credentials: true }));
    return route.fallback();
  });
  await page.goto("/#/channel/orders");
  const token = page.getByLabel("Token", { exact: true });
  await token.fill("wrong");
  await page.keyboard.press("Enter");
  await expect(page.getByText("That token is not valid.")).toBeVisible();
  await picture(page, "token");
  await token.fill("ri\u2014ght");
  await page.keyboard.press("Enter");
  await expect(page.getByText("That token contains spaces or special characters.")).toBeVisible();
  await token.fill("\u201cright\u201d");
  await page.keyboard.press("Enter");
  await expect(page.getByText("oncall \u00b7 viewer")).toBeVisible();
  await expect(page.getByRole("heading", { name: "orders", exact: true })).toBeVisible();
  await expect(page.getByRole("button", { name: "Pause" })).toHaveCount(0);
  await expect(page.getByText("Actions require the role operator. Your token has the role viewer.")).toBeVisible();
  await page.getByRole("link", { name: "Settings" }).click();
  await expect(page.getByLabel("Settings, in TOML")).not.toBeEditable();
  await picture(page, "settings-viewer");
  for (const place of ["settings/orders", "node/sh-1", "instance/sh.main"]) {
    await page.goto(`/#/${place}`);
    await expect(page.getByText("Your token has the role viewer.")).toBeVisible();
    await expect(page.getByRole("region", { name: "Recent log lines" })).toHaveCount(0);
    const offered = page.getByRole("main").getByRole("button");
    // To look at tables takes no more than to look.
    await expect(offered).toHaveText(place.startsWith("instance") ? ["Show"] : []);
  }
  await page.goto("/#/channel/orders");
  role = "operator";
  await page.reload();
  await expect(page.getByRole("button", { name: "Pause" })).toHaveCount(2);

  // The role is taken away while the page is open.
  role = "viewer";
  await context.route("**/v1/channels/orders/pause", (route) => route.fulfill(answer(403, { title: "forbidden", detail: "this action requires the role operator, but oncall has the role viewer" })));
  await page.getByRole("button", { name: "Pause" }).first().click();
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("button", { name: "Pause" }).click();
  await expect(dialog.getByRole("alert")).toHaveText("Refused. this action requires the role operator, but oncall has the role viewer");
  await dialog.getByRole("button", { name: "Close" }).click();
  await expect(page.getByRole("button", { name: "Pause" })).toHaveCount(0);
  await page.getByRole("button", { name: "Sign out" }).click();
  await expect(token).toBeVisible();
});

test("a database that is down is one finding, and is shown so at its site", async ({ page }) => {
  await page.goto("/");
  await world("down/bj");
  await expect(page.locator(".headline .notice strong")).toHaveText(["Database bj.main is unavailable"]);
  await expect(page.locator(".instance", { hasText: "bj.main" }).locator(".badge")).toHaveText("unavailable");
  await expect(page.locator(".directions li", { hasText: "bj.main\u2192sh.main" }).locator(".badge")).toHaveText("stopped");
  await expect(page.locator(".headline .notice strong")).toHaveText(["Database bj.main is unavailable"]);
  await picture(page, "database-down");
  await world("up/bj");
  await expect(page.getByRole("heading", { name: "Replication is healthy" })).toBeVisible();
});

test("a site that is away is named, and so is a node that no longer answers", async ({ page }) => {
  await page.goto("/");
  await expect(page.locator(".badge").first()).toBeVisible();
  await world("kill/bj");
  await expect(page.locator(".headline .notice strong")).toHaveText(["Site bj is unreachable"]);
  await expect(page.locator(".directions li", { hasText: "sh.main\u2192bj.main" }).locator(".badge")).toHaveText("unknown");
  await expect(page.locator(".directions li", { hasText: "sh.main\u2192bj.main" }).locator("[data-name=lag]")).toContainText("unknown");
  await expect(page.locator(".directions li", { hasText: "bj.main\u2192sh.main" }).locator(".badge")).toHaveText("stopped");
  await expect(page.locator(".headline .notice strong")).toHaveText(["Site bj is unreachable"]);
  await picture(page, "site-away");
  await page.goto("/#/node/bj-1");
  await expect(page.getByRole("region", { name: "Machine" })).toContainText("node bj-1 does not respond");
  await expect(page.locator(".figure", { hasText: "role" })).toContainText("unknown");
  await picture(page, "node-away");
  await page.goto("/#/channel/orders");
  await page.getByRole("button", { name: "Pause" }).click();
  await world("kill/sh");
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("button", { name: "Pause" }).click();
  await expect(dialog.getByRole("alert")).toHaveText("The node does not respond. The action may still have been carried out. Check before you repeat it.");
  await picture(page, "gone");
  await dialog.getByRole("button", { name: "Close" }).click();
  await page.goto("/#/");
  const alarm = page.getByRole("alert").filter({ hasText: "Node sh-1 does not respond." });
  await expect(alarm).toContainText(/This page shows the status of \d/);
  await picture(page, "old");
  await page.getByRole("button", { name: "Retry now" }).click();
  await expect(alarm).toBeVisible();
  // Once the node is there again, the page finds it by itself.
  await world("start/sh");
  await world("start/bj");
  await expect(alarm).toBeHidden();
  await expect(page.getByRole("heading", { name: "Replication is healthy" })).toBeVisible();
});

test("a malformed address shows a page", async ({ page }) => {
  await page.goto("/#/channel/%");
  await expect(page.getByText("There is no channel %")).toBeVisible();
});
