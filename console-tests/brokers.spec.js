import { expect, test } from "./support.js";

test("a node that cannot use its message broker is shown with the reason", async ({ page }) => {
  const status = await (await page.request.get("/v1/status")).json();
  const reason = "NATS at mq:4222 rejected the login: check the password in <brokers.bus.password_file>";
  status.nodes[0].brokers = [
    { name: "bus", state: "refused", reason },
    { name: "ferry", state: "connected" },
  ];
  await page.route("**/v1/status", (route) => route.fulfill({ json: status }));
  await page.goto("/");
  await page.getByRole("link", { name: "Node sh-1 cannot use the message broker bus" }).click();
  await expect(page.getByRole("article", { name: "sh-1" })).toContainText(reason);
  await expect(page.locator(".figure", { hasText: "broker ferry" })).toContainText("connected");
  await expect(page.locator(".badge")).toHaveText("no broker");
});
