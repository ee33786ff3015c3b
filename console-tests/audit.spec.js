import { expect, picture, test } from "./support.js";

const entry = (action, subject, detail, outcome) => ({ time_ms: Date.now(), who: "oncall", node: "sh-1", action, subject, detail, outcome });

test("the audit log says who changed what, and is not offered by a node that keeps none", async ({ page }) => {
  let answer = { status: 404, contentType: "application/problem+json", body: JSON.stringify({ detail: "there is no route GET /v1/audit" }) };
  await page.route("**/v1/audit?*", (route) => route.fulfill(answer));
  await page.goto("/");
  await expect(page.locator(".badge").first()).toBeVisible();
  const link = page.getByRole("link", { name: "Audit" });
  await expect(link).toHaveCount(0);
  const entries = [entry("drain", "node sh-1", "", null), entry("pause", "orders into bj.main", null, "done"), entry("skip", "orders into bj.main", "<b>at</b> 00001-0000000001", "refused: it is not stopped")];
  answer = { status: 200, contentType: "application/json", body: JSON.stringify(entries) };
  await page.reload();
  await link.click();
  await expect(page.getByRole("listitem")).toHaveCount(3);
  await expect(page.getByRole("listitem").first()).toContainText("in progress or interrupted (node sh-1)");
  await expect(page.getByRole("listitem").last()).toContainText("<b>at</b> 00001-0000000001");
  await expect(page.getByRole("listitem").last()).toContainText("refused: it is not stopped (node sh-1)");
  await expect(page.locator("time").first()).toHaveText(/^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC$/);
  await picture(page, "audit");
});

test("older entries of the audit log are loaded on request", async ({ page }) => {
  const entries = Array.from({ length: 130 }, (_, at) => entry("pause", `channel c${at}`, "", "done"));
  await page.route("**/v1/audit?*", (route) => route.fulfill({ json: entries.slice(0, Number(new URL(route.request().url()).searchParams.get("limit"))) }));
  await page.goto("/#/audit");
  await expect(page.getByRole("listitem")).toHaveCount(100);
  const older = page.getByRole("button", { name: "Show older entries" });
  await older.click();
  await expect(page.getByRole("listitem")).toHaveCount(130);
  await expect(older).toHaveCount(0);
});
