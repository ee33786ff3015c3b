import { expect, picture, test, world } from "./support.js";

const CHANNEL = "warehouse-movements-of-the-northern-and-eastern-regions-2026";
const LONG = "movements_of_goods_between_the_warehouses_of_the_north_and_east";
/** Enough for more than a page; to look at pictures, WEFT_CONSOLE_TABLES=1000. */
const TABLES = Number(process.env.WEFT_CONSOLE_TABLES ?? 110);
/** The node closes a connection that was idle for five seconds, maybe just as a request goes out on it. */
const IF_RESET = { maxRetries: 2 };

test("a channel is made in the form, lists its tables, and tells what happened to it, also after a restart", async ({ page }) => {
  // Hundreds of tables, twelve screenshots, and a database and a node that start again.
  test.slow();
  const bins = Array.from({ length: TABLES - 2 }, (_, at) => `CREATE TABLE bin_${at} (id INT PRIMARY KEY)`);
  const create = `SET sql_log_bin = 0; CREATE DATABASE depot; USE depot; CREATE TABLE ${LONG} (id INT PRIMARY KEY, v INT); CREATE TABLE a_keyless (v INT); ${bins.join(";")}`;
  for (const site of ["sh", "bj"]) await world(`sql/${site}`, create);
  await fillIn(page);
  await trouble(page);
  await history(page);

  await page.goto(`/#/settings/${CHANNEL}`);
  await expect(page.getByRole("checkbox", { name: "All of depot" })).toBeChecked();
  await expect(page.getByRole("checkbox", { name: "depot.a_keyless" })).not.toBeChecked();
  await page.getByRole("button", { name: "Remove the channel" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Remove the channel" }).click();
  await expect(page.getByRole("heading", { name: "Replication is healthy" })).toBeVisible();
});

async function fillIn(page) {
  const findings = page.getByRole("region", { name: "Check results" });
  await page.goto("/#/settings");
  await page.getByLabel("Name", { exact: true }).fill(CHANNEL);
  await page.getByRole("combobox", { name: "Between" }).selectOption("sh.main");
  await page.getByRole("checkbox", { name: "All of depot" }).check();
  await expect(findings).toContainText("depot.a_keyless");
  await page.getByRole("radio", { name: "Site priority" }).check();
  await expect(findings).toContainText("depot.a_keyless");
  await picture(page, "form");
  await page.getByRole("checkbox", { name: "depot.a_keyless" }).uncheck();
  await page.getByRole("button", { name: "Edit as TOML" }).click();
  await expect(page.getByLabel("Settings, in TOML")).toHaveValue('between = ["sh.main", "bj.main"]\ntables = ["depot.*", "!depot.a_keyless"]\nddl = "replicate"\nconflict = "site-priority"\nsite_priority = ["sh", "bj"]\n');
  await page.getByRole("button", { name: "Back to the form" }).click();
  await page.getByRole("radio", { name: "Last write wins" }).check();
  await page.getByRole("button", { name: "Preview the changes" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Apply" }).click();
  await expect(page.locator(".direction .badge")).toHaveText(["running", "running"]);
}

/** Until the history has an event with these words. */
const recorded = (page, words) => expect.poll(async () => (await page.request.get(`/v1/history?channel=${CHANNEL}`, IF_RESET)).text()).toContain(words);

/** A pause with a conflict in it, a statement at the other site, and a database that dies. */
async function trouble(page) {
  const command = async (verb) => {
    for (const to of ["sh.main", "bj.main"]) expect((await page.request.post(`/v1/channels/${CHANNEL}/${verb}`, { data: { to }, ...IF_RESET })).ok()).toBe(true);
  };
  await world("sql/sh", `USE depot; INSERT INTO ${LONG} SELECT seq, 0 FROM seq_1_to_500`);
  await world("equal/sh", `depot.${LONG}`);
  await command("pause");
  for (const way of ["sh.main to bj.main", "bj.main to sh.main"]) await recorded(page, `${way} is paused`);
  for (const [site, v] of [["sh", 1], ["bj", 2]]) await world(`sql/${site}`, `UPDATE depot.${LONG} SET v = ${v} WHERE id = 1`);
  await command("resume");
  await world("equal/sh", `depot.${LONG}`);
  await world("sql/bj", "ALTER TABLE depot.bin_1 ADD COLUMN note TEXT");
  await recorded(page, "ADD COLUMN note");

  await page.getByRole("link", { name: "Tables", exact: true }).click();
  // By its name: the page that is left has two such headings, and a locator that finds two fails at once.
  await expect(page.getByRole("heading", { level: 2, name: `${(TABLES - 1).toLocaleString("en")} tables`, exact: true })).toBeVisible();
  await page.getByLabel("Sort by").selectOption("most conflicts");
  const first = page.getByRole("row").nth(1);
  await expect(first).toContainText(LONG);
  await expect(first.locator("[data-name='last change']")).toContainText("UTC");
  await expect(first.getByRole("link").first()).toContainText("1 at ");
  await picture(page, "tables");

  await world("down/bj");
  await recorded(page, "Database bj.main does not respond");
  await page.reload();
  await expect(page.locator(".notice").first()).toContainText("tables of bj.main cannot be listed");
  await page.getByLabel("Find a table").fill("goods");
  await expect(page.getByRole("row")).toHaveCount(2);
  await picture(page, "tables-down");
  await world("up/bj");
  await recorded(page, "Database bj.main responds again");
}

async function history(page) {
  await world("kill/sh");
  await world("start/sh");
  await page.goto(`/#/history?channel=${CHANNEL}`);
  const events = page.getByRole("region", { name: "Event list" });
  for (const words of ["Node sh-1 was started", "is paused", "is running again", "ADD COLUMN note", "Database bj.main does not respond", `changed the configuration: set channel ${CHANNEL}`]) await expect(events).toContainText(words);
  await expect(page.getByRole("article", { name: "To bj.main" }).getByRole("figure", { name: "Lag" })).toContainText("at most");
  await picture(page, "history");
  await expect(events).not.toContainText("weft from-");
  await page.getByRole("combobox", { name: "Events" }).selectOption("pause");
  await expect(events.locator(".badge")).toHaveText(["pause", "pause"]);
}
