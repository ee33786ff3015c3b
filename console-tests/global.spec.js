// The page of a global instance whose log has stopped at a row of a shard that was altered alone.

import { expect, picture, test } from "./support.js";

test("the overview leads to what a global binlog waits for, and a skip resumes it", async ({ page }) => {
  await page.goto("/");
  await page.getByRole("link", { name: "The global binlog sh.all is stalled" }).click();
  await expect(page.getByText("Global binlog of sh.s1, sh.s2, sh.s3")).toBeVisible();
  const log = page.getByRole("region", { name: "Log", exact: true });
  await expect(log).toContainText("shop.accounts at sh.s2");
  await expect(page.getByRole("region", { name: "Members" }).getByRole("listitem")).toHaveCount(3);
  const changes = page.getByRole("region", { name: "Unfinished schema changes" });
  await expect(changes).toContainText("It waits for shop.accounts at sh.s1, shop.accounts at sh.s3.");
  await picture(page, "global");

  await log.getByRole("button", { name: "Skip" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Skip" }).click();
  await expect(changes).toContainText("The rows of shop.accounts are left out of sh.all");
  await expect(log).not.toContainText("has been waiting");
});
