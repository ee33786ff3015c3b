// The form for a channel. Each field changes its own keys, and all other keys are kept.

import { ask } from "./api.js";
import { refusal } from "./dialogs.js";
import { h } from "./dom.js";
import { count, many } from "./format.js";
import { chooser, withSchema, withTable } from "./patterns.js";

const TABLES_MAX_MS = 30_000;
const SHOWN_MAX = 100;

const WAYS = [
  ["both", "Both ways", "Applications write to both databases, and each receives the changes of the other."],
  ["one", "One way", "The second database receives the changes of the first, which overwrite its own."],
];
/** The first choice of each list is the default. */
const RULES = [
  ["last-write-wins", "Last write wins", "The later change replaces the whole row."],
  ["merge", "Merge", "Each column keeps its latest value, and increments of counters are added up."],
  ["column", "Greater value wins", "The row with the greater value in a column wins, such as a version number."],
  ["site-priority", "Site priority", "The change of the preferred site wins."],
  ["home", "Home site wins", "The change of the row's home site wins. The channel needs a home map."],
  ["webhook", "Webhook", "Weft asks your program over HTTP which row wins."],
];
const STATEMENTS = [
  ["stop", "Stop", "No DDL runs at the other site. TRUNCATE, DROP and RENAME stop the direction."],
  ["replicate", "Replicate", "Safe DDL runs at the other site. Other DDL holds its table until you decide."],
  ["ignore", "Ignore", "No DDL runs at the other site. You change the tables at each site yourself."],
];
const STARTS = [
  ["now", "From now on", "Only new changes are replicated. Choose this if the tables are empty or already equal."],
  ["copy", "Copy existing rows", "Existing rows are copied too, while applications keep writing."],
];
/** The keys that the form shows. */
const FIELDS = ["between", "from", "to", "tables", "start", "ddl", "conflict", "sums", "column", "site_priority", "webhook", "limit"];
const NO_RULE = { conflict: undefined, sums: undefined, column: undefined, site_priority: undefined, webhook: undefined, decides: undefined };

/** Returns a function that draws the fields for some settings. `places` lists every instance, and `changed` receives the edited keys. */
export function channelForm(places, changed, redraw) {
  const listed = new Map();
  let search = "";

  function tablesOf(instance) {
    if (!listed.has(instance)) {
      listed.set(instance, {});
      const known = (what) => (listed.set(instance, what), redraw());
      ask(`/v1/instances/${encodeURIComponent(instance)}/tables`, { within: TABLES_MAX_MS }).then(known, (trouble) => known({ trouble }));
    }
    return listed.get(instance);
  }

  /** The tables of both instances by name, each with its row count at each instance that has it. */
  function tablesOfBoth(instances) {
    const answers = instances.map((instance) => ({ instance, ...tablesOf(instance) }));
    const tables = new Map();
    for (const { instance, tables: there = [] } of answers) for (const { table, rows } of there) tables.set(table, { ...tables.get(table), [instance]: rows });
    const complete = answers.filter((one) => one.tables && !one.problem).map((one) => one.instance);
    const rowsAt = (rows, instance) => (instance in rows ? `${many(rows[instance], "row")} at ${instance}` : complete.includes(instance) && `missing at ${instance}`);
    const merged = [...tables].map(([table, rows]) => ({ table, rows: instances.map((instance) => rowsAt(rows, instance)).filter(Boolean).join(", ") }));
    return {
      tables: answers.some((one) => one.tables) ? merged.sort((a, b) => a.table.localeCompare(b.table, "en", { numeric: true })) : null,
      troubles: answers.map((one) => one.trouble ?? (one.problem && new Error(one.problem))).filter(Boolean),
    };
  }

  function ticks(ends, patterns) {
    const instances = [...new Set(ends.filter(Boolean))];
    const { tables, troubles } = tablesOfBoth(instances);
    const chooses = chooser(patterns);
    const found = tables?.filter((one) => one.table.toLowerCase().includes(search.toLowerCase())) ?? [];
    const tick = (checked, next, ...label) => h("label", { class: "tick" }, h("input", { type: "checkbox", checked, onchange: (event) => ticked(event.target, next) }), label);
    const ticked = (box, next) => {
      const tables = next(box.checked);
      // The patterns decide what is ticked, even if a wider pattern overrides the click.
      box.checked = !box.checked;
      changed({ tables });
    };
    const schemas = [...Map.groupBy(found, (one) => one.table.split(".")[0])];
    const each = Math.ceil(SHOWN_MAX / schemas.length);
    const schema = ([name, all]) =>
      h(
        "li",
        { key: name },
        tick(patterns.includes(`${name}.*`), (is) => withSchema(patterns, name, is), h("strong", null, `All of ${name}`), h("small", null, "including future tables")),
        h("ul", null, all.slice(0, each).map(({ table, rows }) => h("li", { key: table }, tick(chooses(table), (is) => withTable(patterns, table, is), h("span", null, table), h("small", null, rows))))),
        all.length > each && h("p", { class: "quiet" }, `${count(all.length - each)} more are not shown. Search for them by name.`),
      );
    return group(
      `Tables of ${instances.join(" and ")}`,
      h("label", null, "Find a table", h("input", { type: "search", oninput: (event) => ((search = event.target.value), redraw()), onkeydown: (event) => event.key !== "Enter", autocomplete: "off", spellcheck: "false" })),
      troubles.map(refusal),
      tables ? h("ul", { class: "ticks" }, schemas.map(schema)) : !troubles.length && h("p", { class: "quiet" }, "Loading the tables\u2026"),
      h("p", { class: "quiet" }, tables && `${count(tables.filter((one) => chooses(one.table)).length)} of ${many(tables.length, "table")} selected.`),
      text("Patterns, separated by commas", patterns.join(", "), (typed) => changed({ tables: list(typed) })),
    );
  }

  function ofRule(settings, sites) {
    switch (settings.conflict) {
      case "merge":
        return text("Counter columns, such as shop.stock.count", settings.sums?.join(", "), (typed) => changed({ sums: list(typed).length ? list(typed) : undefined }));
      case "column":
        return text("Column to compare", settings.column, (column) => changed({ column }));
      case "site-priority":
        return select("Preferred site", settings.site_priority?.[0], sites, (first) => changed({ site_priority: [...new Set([first, ...(settings.site_priority ?? sites)])] }));
      case "webhook":
        return text("Webhook URL", settings.webhook?.url, (url) => changed({ webhook: { ...settings.webhook, url } }));
      default:
        return null;
    }
  }

  return (settings) => {
    const isBoth = Boolean(settings.between);
    const ends = settings.between ?? [settings.from, settings.to];
    const sites = [...new Set(ends.map((end) => places.find((one) => one.instance === end)?.site).filter(Boolean))];
    const join = ([from, to], both = isBoth) => changed(both ? { between: [from, to], from: undefined, to: undefined } : { between: undefined, from, to });
    // Choosing the instance of the other end swaps the two.
    const end = (label, at) => select(label, ends[at], places.map((one) => one.instance), (name) => join(name === ends[1 - at] ? ends.toReversed() : ends.with(at, name)));
    const rule = (conflict) => changed({ ...NO_RULE, conflict, site_priority: conflict === "site-priority" ? sites : undefined });
    const limit = (keys) => {
      const limits = { ...settings.limit, ...keys };
      changed({ limit: Object.values(limits).some((one) => one !== undefined) ? limits : undefined });
    };
    const others = Object.keys(settings).filter((key) => settings[key] !== undefined && !FIELDS.includes(key));
    return [
      group("Instances", h("div", { class: "filters" }, end(isBoth ? "Between" : "From", 0), end(isBoth ? "And" : "To", 1)), choices("way", WAYS, isBoth ? "both" : "one", (way) => (changed(NO_RULE), join(ends, way === "both")))),
      ticks(ends, settings.tables ?? []),
      group("Start", typeof settings.start === "object" ? h("p", { class: "quiet" }, "The channel starts at binlog positions. Edit them as TOML.") : choices("start", STARTS, settings.start, (start) => changed({ start }))),
      group("Schema changes (DDL)", choices("ddl", STATEMENTS, settings.ddl, (ddl) => changed({ ddl }))),
      isBoth && group("Conflicts: when both sites change the same row", choices("conflict", RULES, settings.conflict, rule), ofRule(settings, sites)),
      group(
        "Rate limit for each direction",
        text("Rows per second (empty for no limit)", settings.limit?.rows, (typed) => limit({ rows: /^\d+$/.test(typed) ? Number(typed) : typed || undefined })),
        text("Bytes per second, such as 20MiB (empty for no limit)", settings.limit?.bytes, (typed) => limit({ bytes: /^\d+$/.test(typed) ? Number(typed) : typed || undefined })),
      ),
      others.length > 0 && h("p", { class: "quiet" }, `This channel also sets ${others.join(", ")}. Choose "Edit as TOML" to change these keys.`),
    ];
  };
}

const list = (typed) => typed.split(",").map((one) => one.trim()).filter(Boolean);

const group = (legend, ...fields) => h("fieldset", { class: "card" }, h("legend", null, legend), fields);

const text = (label, value, typed) => h("label", { key: label }, label, h("input", { value: value ?? "", onchange: (event) => typed(event.target.value.trim()), autocomplete: "off", spellcheck: "false" }));

const select = (label, value, options, chosen) => h("label", null, label, h("select", { value, onchange: (event) => chosen(event.target.value) }, options.map((one) => h("option", null, one))));

const choices = (name, options, now, chosen) =>
  options.map(([value, word, line]) => h("label", { class: "tick is-explained" }, h("input", { type: "radio", name, checked: value === (now ?? options[0][0]), onchange: () => chosen(value) }), h("strong", null, word), h("small", null, line)));
