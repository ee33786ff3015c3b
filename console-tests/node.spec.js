import { expect, picture, test, world } from "./support.js";

const dialog = (page) => page.getByRole("dialog");

test("the only node of a site cannot be drained or removed", async ({ page }) => {
  await page.goto("/");
  await page.getByRole("link", { name: "sh-1" }).click();
  await expect(page.getByRole("article", { name: "sh-1" })).toContainText("sh.main");
  await expect(page.getByText("no other node of site sh could take over its work")).toBeVisible();
  await expect(page.getByRole("article", { name: "sh-1" }).getByRole("button")).toHaveCount(0);
  await expect(page.locator(".badge")).toHaveText("healthy");
});

test("a node is drained, takes part again, and another one is removed", async ({ page }) => {
  await world("join/sh");
  await page.goto("/#/node/sh-1");
  const [reads, state] = [page.locator(".figure", { hasText: "reads" }), page.locator(".badge")];
  await page.getByRole("button", { name: "Drain" }).click();
  await dialog(page).getByRole("button", { name: "Drain" }).click();
  await expect(state).toHaveText("drained");
  await expect(reads).toContainText("nothing");
  await picture(page, "node-drained");
  await page.goto("/#/");
  await expect(page.getByRole("link", { name: "Node sh-1 is drained" })).toBeVisible();
  await expect(page.locator(".site", { hasText: "sh-1" })).toContainText("read by sh-2");
  await page.getByRole("link", { name: "Node sh-1 is drained" }).click();
  await page.getByRole("button", { name: "Return to service" }).click();
  await dialog(page).getByRole("button", { name: "Return to service" }).click();
  await expect(state).toHaveText("healthy");

  await page.goto("/#/node/sh-2");
  await page.getByRole("button", { name: "Remove the node" }).click();
  await expect(dialog(page).getByRole("list", { name: "What changes" })).toHaveText("- sites.sh.nodes.sh-2");
  await picture(page, "node-remove");
  await dialog(page).getByRole("button", { name: "Remove the node" }).click();
  await expect(page.getByRole("heading", { name: "Replication is healthy" })).toBeVisible();
  await expect(page.getByRole("link", { name: "sh-2" })).toHaveCount(0);
  await expect(page.locator(".site", { hasText: "sh-1" })).toContainText("read by sh-1");
  await world("leave/sh");
});

test("what a node logs is changed at its own page", async ({ page }) => {
  await page.goto("/#/node/bj-1");
  await expect(page.getByRole("article", { name: "bj-1" })).toBeVisible();
  await expect(page.getByRole("region", { name: "Log", exact: true })).toHaveCount(0);
  // That of another site is asked by way of this one.
  await expect(page.getByRole("region", { name: "Recent log lines" })).toContainText("INFO");
  for (const [name, value] of [["version", /\d\.\d/], ["memory", /MiB/], ["free disk space", /iB of /]]) await expect(page.locator(".figure", { hasText: name })).toContainText(value);
  await page.goto("/#/node/sh-1");
  const level = page.getByRole("region", { name: "Log", exact: true }).getByRole("textbox");
  await expect(level).toHaveValue(/^info,/);
  const before = await level.inputValue();
  await level.fill("loud");
  await page.getByRole("button", { name: "Change" }).click();
  await expect(page.getByRole("status")).toContainText("Refused. loud: \"loud\" is not a log level");
  await picture(page, "node");
  await level.fill("warn");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("status")).toHaveText("The log level is warn until the node restarts.");
  expect(await (await page.request.get("/v1/log")).json()).toEqual({ level: "warn" });
  await page.request.put("/v1/log", { data: { level: before } });
});

test("what is typed stays where something appears above it", async ({ page }) => {
  await page.goto("/");
  const seen = await page.evaluate(async () => {
    const { draw, h } = await import("/console/dom.js");
    const part = document.body.appendChild(document.createElement("div"));
    const view = (notices) => [notices.length > 1 && h("section", null), notices.map((text) => h("p", null, text)), h("section", null, h("input", null))];
    draw(part, view([]));
    part.querySelector("input").value = "typed";
    part.querySelector("input").focus();
    return [["a"], ["a", "b"], []].map((notices) => (draw(part, view(notices)), `${part.textContent}:${document.activeElement.value}`));
  });
  expect(seen).toEqual(["a:typed", "ab:typed", ":typed"]);
});
