// Breaks an application in one way after another, and looks at what `weft check` reports.

import assert from "node:assert/strict";

import { ask, finish, sql, steps } from "./support.js";

async function findings() {
  const { output } = await ask({ do: "check" });
  return output.split("\n").filter((line) => line.includes("[app-"));
}

/** Runs `breaking`, expects one finding, and runs `repairing`. Without that, it runs the statement that the finding gives as its fix. */
const finds = (pattern, breaking, repairing) => async () => {
  await sql(breaking);
  const found = await findings();
  await sql(repairing ?? found[0].split("fix: ")[1]);
  assert.ok(found.length === 1 && pattern.test(found[0]), found.join("\n"));
  assert.deepEqual(await findings(), []);
};

await steps({
  "a sound application has no finding": async () => assert.deepEqual(await findings(), []),
  "a missing table": finds(
    /^error +\[app-table\].*shop\.news/,
    "RENAME TABLE shop.news TO shop.olds",
    "RENAME TABLE shop.olds TO shop.news",
  ),
  "a renamed column of a rule": finds(
    /\[app-column\].*list_id/,
    "ALTER TABLE shop.note RENAME COLUMN list_id TO list",
    "ALTER TABLE shop.note RENAME COLUMN list TO list_id",
  ),
  "no primary key": finds(
    /\[app-key\]/,
    "ALTER TABLE shop.news DROP PRIMARY KEY",
    "ALTER TABLE shop.news ADD PRIMARY KEY (id)",
  ),
  "a hidden part of the key": finds(
    /\[app-key\].*part/,
    "ALTER TABLE shop.news ADD part INT, DROP PRIMARY KEY, ADD PRIMARY KEY (id, part)",
    "ALTER TABLE shop.news DROP PRIMARY KEY, DROP part, ADD PRIMARY KEY (id)",
  ),
  "an engine without transactions": finds(/\[app-engine\]/, "ALTER TABLE shop.news ENGINE = MyISAM"),
  "an unlogged cascade": finds(
    /\[app-cascade\]/,
    "ALTER TABLE shop.note ADD CONSTRAINT c FOREIGN KEY (id) REFERENCES shop.news (id) ON DELETE CASCADE",
    "ALTER TABLE shop.note DROP FOREIGN KEY c",
  ),
  "a missing index": finds(/^warning +\[app-index\]/, "ALTER TABLE shop.todo DROP INDEX list_id"),
  "a missing privilege": finds(
    /\[app-grant\].*GRANT CREATE, SELECT, INSERT, UPDATE, DELETE ON `weft`.`client` /,
    "REVOKE ALL ON weft.client FROM shop_app@'%'",
  ),
  "a locked account": finds(
    /\[app-account\]/,
    "ALTER USER shop_app@'%' ACCOUNT LOCK",
    "ALTER USER shop_app@'%' ACCOUNT UNLOCK",
  ),

  async "mistakes in the file are named with their keys"() {
    for (const [old, wrong, message] of [
      ['read = "author = $sub"', 'read = "author = "', /apps\.shop\.tables\.shop\.journal\.read is not valid/],
      ["list_id <> 9", "list_id <> 'nine'", /\[app-rule\].*write rule/],
      ['"shop.news"]', '"other.todo"]', /could not tell the two apart/],
      ['jwks = "jwks.json"', 'jwks = "http://127.0.0.1/keys"', /not an HTTPS URL/],
      ["https://shop.example", "https://shop.example/page", /is not an origin/],
      ['write_columns = ["id",', 'write_columns = ["secret",', /write_columns refers to secret/],
    ]) {
      await ask({ do: "edit", old, new: wrong });
      const { status, output } = await ask({ do: "check" });
      await ask({ do: "edit", old: wrong, new: old });
      assert.notEqual(status, 0);
      assert.match(output, message);
    }
  },
});
await finish();
