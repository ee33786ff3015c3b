import { expect, picture, test, world } from "./support.js";

const ONE_WAY = 'from = "sh.main"\nto = "bj.main"\nconflict = "none"\ntables = ["lists.*"]\n';

const dialog = (page) => page.getByRole("dialog");
const toml = (page) => page.getByRole("button", { name: "Edit as TOML" }).click();

test("a channel is added, rewound, changed and removed", async ({ page }) => {
  for (const site of ["sh", "bj"]) await world(`sql/${site}`, "CREATE DATABASE lists; CREATE TABLE lists.t (id INT PRIMARY KEY, v INT)");
  await world("sql/sh", "CREATE TABLE lists.old (id INT PRIMARY KEY); INSERT INTO lists.old VALUES (1)");
  const show = () => page.getByRole("button", { name: "Preview the changes" }).click();
  const changes = dialog(page).getByRole("list", { name: "What changes" });
  await page.goto("/");
  await page.getByRole("link", { name: "Add a channel" }).click();
  const settings = page.getByLabel("Settings, in TOML");
  await toml(page);
  await expect(settings).toHaveValue('between = ["bj.main", "sh.main"]\ntables = []\nddl = "replicate"\n');
  await page.getByLabel("Name").fill("lists");
  await settings.fill(ONE_WAY.replace("sh.main", "sh.none"));
  await show();
  await expect(dialog(page).getByRole("alert")).toContainText("sh.none");
  await dialog(page).getByRole("button", { name: "Close" }).click();
  await settings.fill(ONE_WAY);
  await picture(page, "settings");
  await show();
  await expect(changes).toContainText("channels.lists");
  await expect(dialog(page).locator(".notice", { hasText: "rows-already" })).toContainText("lists.old");
  await picture(page, "settings-changes");
  await dialog(page).getByRole("button", { name: "Apply" }).click();
  const into = page.getByRole("article", { name: "sh.main to bj.main" });
  await expect(into.locator(".badge")).toHaveText("running");

  await rewind(page, into);

  await page.getByRole("link", { name: "Settings" }).click();
  await toml(page);
  await expect(settings).toHaveValue(/^tables = \["lists\.\*"\]$/m);
  await show();
  await expect(dialog(page).getByRole("alert")).toContainText("Nothing changes.");
  await dialog(page).getByRole("button", { name: "Close" }).click();
  await settings.fill(`${ONE_WAY}consistency = "row"\n`);
  await show();
  await expect(changes).toContainText("channels.lists.consistency");
  await dialog(page).getByRole("button", { name: "Apply" }).click();
  await expect(into.locator(".badge")).toHaveText("running");

  await page.getByRole("link", { name: "Settings" }).click();
  await page.getByRole("button", { name: "Remove the channel" }).click();
  await expect(changes).toContainText("channels.lists");
  await expect(dialog(page)).toContainText("You can use the name lists again only");
  await dialog(page).getByRole("button", { name: "Remove the channel" }).click();
  await expect(page.getByRole("heading", { name: "Replication is healthy" })).toBeVisible();
  await expect(page.getByRole("link", { name: "lists" })).toHaveCount(0);
});

test("a change that does not reach a site says so, and that site takes it when it is back", async ({ page }) => {
  await page.goto("/#/settings/orders");
  const settings = page.getByLabel("Settings, in TOML");
  await toml(page);
  await expect(settings).toHaveValue(/^tables = /m);
  const before = await settings.inputValue();
  const apply = async (text) => {
    await settings.fill(text);
    await page.getByRole("button", { name: "Preview the changes" }).click();
    await dialog(page).getByRole("button", { name: "Apply" }).click();
  };
  await world("kill/bj");
  await apply(`${before}shards = 4\n`);
  const alarm = dialog(page).getByRole("alert");
  await expect(alarm).toContainText(/^Not applied at every site\. .*bj/);
  await picture(page, "settings-missed");
  await dialog(page).getByRole("button", { name: "Close" }).click();
  await world("start/bj");
  const atBj = async () => (await (await fetch(`${process.env.WEFT_CONSOLE_BJ}/v1/channels/orders`)).json()).settings.shards;
  await expect.poll(atBj).toBe(4);
  await apply(before);
  await expect(dialog(page)).toBeHidden();
  await expect.poll(atBj).toBeUndefined();
});

/** Somebody changed a row at the target, which the source has changed since a moment that is known. */
async function rewind(page, into) {
  const position = async () => (await (await page.request.get("/v1/status")).json()).channels.find((one) => one.name === "lists").watermark;
  await expect.poll(position).toBeTruthy();
  const since = await position();
  await world("sql/sh", "INSERT INTO lists.t VALUES (1, 1), (2, 2)");
  await world("equal/sh", "lists.t");
  await world("sql/bj", "UPDATE lists.t SET v = 9 WHERE id = 1");
  const ask = async (text) => {
    await into.getByLabel("Since this SCN").fill(text);
    await into.getByRole("button", { name: "Rewind" }).click();
  };
  await into.getByText("Apply past changes again").click();
  await ask("2000-01-01T00:00:00Z");
  await expect(dialog(page).getByRole("alert")).toContainText("does not reach back to 2000-01-01");
  await dialog(page).getByRole("button", { name: "Close" }).click();
  await ask(since);
  await expect(dialog(page).getByRole("list", { name: "What changes" })).toContainText(`Restarts after SCN ${since}`);
  await picture(page, "rewind");
  expect(await world("ask/bj", "SELECT v FROM lists.t WHERE id = 1")).toBe("9");
  await dialog(page).getByRole("button", { name: "Rewind" }).click();
  await expect(dialog(page)).toBeHidden();
  await world("equal/sh", "lists.t");
  // Two ways there is nothing to write again.
  await page.goto("/#/channel/orders");
  await expect(page.getByRole("button", { name: "Pause" })).toHaveCount(2);
  await expect(page.getByText("Apply past changes again")).toHaveCount(0);
  await page.goto("/#/channel/lists");
}
