import { once } from "node:events";
import { createServer } from "node:http";
import { expect, picture, test, world } from "./support.js";

const NAME = "parcels-for-the-search-index-of-the-warehouse";

const feeds = (port) => `[feeds.${NAME}]
from = "sh.main"
tables = ["post.*"]
to = "hook"
[feeds.pulled]
from = "sh.main"
tables = ["post.*", "!post.audit"]
[sinks.hook]
url = "http://127.0.0.1:${port}/"
`;

/** A webhook that keeps what it is sent, and refuses a parcel that is too heavy. */
async function webhook() {
  const hook = { taken: "", refuses: true };
  hook.server = createServer(async (request, answer) => {
    const lines = Buffer.concat(await request.toArray()).toString();
    if (hook.refuses && lines.includes("too heavy")) answer.statusCode = 400;
    else hook.taken += lines;
    answer.end();
  });
  await once(hook.server.listen(0, "127.0.0.1").unref(), "listening");
  return hook;
}

// The other files expect that there is no feed.
test.afterAll(() => world("apply/sh"));

test("a feed says why it is stopped and who reads it, and is skipped, paused and rewound", async ({ page, context, baseURL }) => {
  const hook = await webhook();
  const dialog = page.getByRole("dialog");
  const command = async (button, verb = button) => {
    await page.getByRole("main").getByRole("button", { name: button }).click();
    await dialog.getByRole("button", { name: verb }).click();
    await expect(dialog).toBeHidden();
  };
  await world("sql/sh", "CREATE DATABASE post; CREATE TABLE post.parcels (id INT PRIMARY KEY, note VARCHAR(40))");
  await page.goto("/");
  await expect(page.getByRole("heading", { name: "Channels" })).toBeVisible();
  await expect(page.getByRole("heading", { name: "Feeds" })).toHaveCount(0);
  await world("apply/sh", feeds(hook.server.address().port));
  await expect(page.getByRole("region", { name: "Feeds" }).locator(".badge")).toHaveText(["running", "running"]);
  await world("sql/sh", "INSERT INTO post.parcels VALUES (1, 'too heavy'); INSERT INTO post.parcels VALUES (2, 'light')");
  const trouble = page.getByRole("link", { name: `Feed ${NAME} is stopped` });
  await expect(trouble).toBeVisible();
  await picture(page, "overview-feeds");

  await trouble.click();
  const state = page.getByRole("article", { name: NAME }).locator(".badge");
  await expect(page.locator(".notice")).toContainText("of post.parcels with the key");
  await picture(page, "feed-stopped");
  await command("Skip this change", "Skip permanently");
  await expect.poll(() => hook.taken).toContain("light");
  await command("Pause");
  await expect(state).toHaveText("paused");
  await command("Resume");
  await expect(state).toHaveText("running");
  await page.getByText("Send from another position").click();
  await page.getByLabel("A position, oldest").fill("oldest");
  hook.refuses = false;
  await command("Rewind");
  await expect.poll(() => hook.taken).toContain("too heavy");

  await page.goto("/#/feed/pulled");
  await context.grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.getByRole("button", { name: "Copy" }).click();
  await expect(page.getByRole("status")).toHaveText("Copied.");
  const url = `${baseURL}/v1/feeds/pulled/changes?after=now`;
  expect(await page.evaluate(() => navigator.clipboard.readText())).toBe(`curl -N '${url}'`);
  const reading = await fetch(url);
  await expect(page.getByRole("region", { name: "Readers" }).getByRole("listitem")).toContainText(/^loopbackfrom 127\.0\.0\.1:\d+ at sh-1/);
  // Without a sink there is nothing to command.
  await expect(page.getByRole("main").getByRole("button")).toHaveText(["Copy"]);
  await picture(page, "feed-readers");
  await reading.body.cancel();
});

test("the token of a reader is turned away in a sentence, and another one is asked for", async ({ page }) => {
  await page.route("**/v1/**", (route) => {
    const token = route.request().headers().authorization;
    if (token === "Bearer looks") return route.continue({ headers: {} });
    const detail = token ? "this action requires the role viewer, but search has the role reader" : "send a token";
    return route.fulfill({ status: token ? 403 : 401, json: { detail, role: token && "reader" } });
  });
  await page.goto("/");
  const enter = async (token) => {
    await page.getByLabel("Token", { exact: true }).fill(token);
    await page.keyboard.press("Enter");
  };
  await enter("reads");
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("That token has the role reader");
  await enter("looks");
  await expect(page.getByRole("heading", { name: "Channels" })).toBeVisible();
});
