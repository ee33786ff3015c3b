import { expect, picture, test, world } from "./support.js";

test("the overview shows sites, nodes and both directions, and stays live", async ({ page }) => {
  await page.goto("/");
  await expect(page.getByRole("heading", { name: "Replication is healthy" })).toBeVisible();
  for (const way of ["sh.main\u2192bj.main", "bj.main\u2192sh.main"]) {
    const direction = page.locator(".directions li", { hasText: way });
    await expect(direction.locator(".badge")).toHaveText("running");
    await expect(direction.locator("[data-name=lag]")).toHaveText(/^\d+\.\d s/);
  }
  await expect(page.locator(".site", { hasText: "sh-1" })).toContainText("leader");
  await expect(page.locator(".site", { hasText: "bj-1" })).toContainText("read by bj-1");
  const into = page.locator(".directions li", { hasText: "sh.main\u2192bj.main" });
  await world("sql/sh", "USE shop; INSERT INTO t (v) SELECT 'many' FROM seq_1_to_500");
  await expect(into.locator("[data-name=rate]")).toHaveText(/^[1-9]\d*/);
  await picture(page, "overview");
});

test("tables that are held together count as one problem each", async ({ page }) => {
  const status = await (await page.request.get("/v1/status")).json();
  const tables = ["shop.a", "shop.b", "shop.c", "shop.d"];
  status.channels[0].held = [{ number: 7, tables, since_ms: 1, scn: null, why: "they would be dropped", statement: "DROP TABLE a, b, c, d", rows: null, pass: "runs it", skip: "keeps them", destroys: true }];
  await page.route("**/v1/status", (route) => route.fulfill({ json: status }));
  await page.goto("/");
  await expect(page.getByRole("heading", { name: "4 problems need attention" })).toBeVisible();
});
