// The page of one database: its servers, its binlog position and its schema history.

import { ask, may } from "./api.js";
import { refusal } from "./dialogs.js";
import { h } from "./dom.js";
import { bytes, duration, typedMoment } from "./format.js";
import { globalLog } from "./global.js";
import { lagOf, stateOf } from "./health.js";
import { live, route } from "./live.js";
import { badge, empty, figure, heading, notice, takes, way } from "./parts.js";
import { EXPORT_HINT, propose } from "./propose.js";

let shown = null;

export const title = ({ name }) => name;

const place = (name) => `/v1/instances/${encodeURIComponent(name)}`;

export function enter({ name }, redraw) {
  shown = { name, servers: null, members: null, schema: null, trouble: null, searchTrouble: null, redraw };
  return load();
}

/** Runs `work` on the state of the page, and stores its error in the field `errorField`. */
async function attempt(errorField, work) {
  const page = shown;
  page[errorField] = null;
  try {
    await work(page);
  } catch (error) {
    page[errorField] = error;
  }
  page.redraw();
}

const load = () => attempt("trouble", async (page) => ({ servers: page.servers, members: page.members } = await ask(place(page.name))));

export function view({ name }) {
  const { report } = live;
  const { servers, members, trouble } = shown;
  if (trouble?.status === 404 && !servers) return empty(`There is no database ${name}`, "The database may have been removed from the configuration.");
  if (members) return [heading(name, `Global binlog of ${members.join(", ")}`), globalLog(name), directions(report, name)];
  const sources = report.sources.filter((one) => one.instance === name);
  return [
    heading(name, servers && `${servers.length > 1 ? "Servers" : "Server"}: ${servers.join(", ")}`),
    trouble && h("div", { role: "alert" }, refusal(trouble)),
    sources.length ? sources.map(source) : empty("The binlog is not read", "No channel or feed uses this database as its source."),
    directions(report, name),
    servers && primary(name),
    sources.length > 0 && tables(),
  ];
}

const source = (one) =>
  h(
    "article",
    { class: "card", key: one.node, "aria-label": `${one.instance} at ${one.node}` },
    h("h2", null, one.role === "master" ? `Read by ${one.node}` : `Standby copy at ${one.node}`),
    one.last_heard_ms && notice({ weight: "warn", text: `Node ${one.node} last responded ${duration(one.last_heard_ms)} ago`, more: "The positions below are the last ones that it reported." }),
    one.reason && notice({ weight: "warn", text: "No changes are being read", more: one.reason, code: one.code }),
    h("dl", { class: "figures is-wide" }, figure("lag", duration(lagOf(live.report, one))), figure("changes buffered", bytes(one.buffer_bytes))),
    h(
      "dl",
      { class: "positions" },
      figure("newest SCN", one.scn ?? "none yet"),
      figure("oldest buffered SCN", one.oldest_scn ?? "none yet"),
      one.gtid && figure("GTID", one.gtid),
      one.file && figure("binlog", one.file),
    ),
  );

function directions(report, name) {
  const touching = report.channels.filter((one) => one.from === name || one.to === name);
  const line = (one) => h("li", { key: route(one) }, h("a", { href: `#/channel/${encodeURIComponent(one.name)}` }, one.name), way(one.from, one.to), badge(stateOf(report, one)));
  return touching.length > 0 && h("section", { class: "card", "aria-label": "Channels" }, h("h2", null, "Channels"), h("ul", { class: "lines" }, touching.map(line)));
}

function primary(name) {
  const submit = (event) => {
    event.preventDefault();
    const to = event.currentTarget.elements.to.value.trim();
    propose({
      title: `Switch ${name} to ${to}?`,
      text: ["Promote the server first. Weft refuses a server that is read-only, is still a replica, or lacks transactions.", EXPORT_HINT],
      verb: "Switch",
      path: `${place(name)}/switch`,
      method: "POST",
      body: { to },
      done: load,
    });
  };
  return h(
    "section",
    { class: "card", "aria-label": "Switch the primary" },
    h("h2", null, "Switch the primary"),
    takes("admin", "Configuration changes") ||
      h(
        "form",
        { class: "filters is-short", onsubmit: submit },
        h("label", null, "Address of the new primary, such as db2.sh:3306", h("input", { name: "to", required: true, autocomplete: "off", spellcheck: "false" })),
        h("button", null, "Switch"),
      ),
  );
}

function tables() {
  const search = (event) => {
    event.preventDefault();
    const typed = Object.fromEntries(new FormData(event.currentTarget));
    const at = typedMoment(typed.at).replace(/^now$/i, "");
    const wanted = Object.entries({ table: typed.table.trim(), at }).filter(([, value]) => value);
    attempt("searchTrouble", async (page) => {
      page.schema = null;
      page.schema = await ask(`${place(page.name)}/schema?${new URLSearchParams(wanted)}`);
    });
  };
  const { schema, searchTrouble } = shown;
  const field = (name, text) => h("label", null, text, h("input", { name, autocomplete: "off", spellcheck: "false" }));
  return h(
    "section",
    { class: "card", "aria-label": "Tables" },
    h("h2", null, "Schema history"),
    h("form", { class: "filters", onsubmit: search }, field("table", "Table (empty for every table)"), field("at", "At this SCN or UTC time (empty for now)"), h("button", null, "Show")),
    searchTrouble && h("div", { role: "alert" }, refusal(searchTrouble)),
    schema && h("p", { class: "quiet" }, `At SCN ${schema.scn}`),
    schema && !schema.tables.length && h("p", null, "Weft had seen no row change of such a table by then."),
    schema?.tables.map(table),
  );
}

const table = (one) =>
  h(
    "section",
    { key: one.table, "aria-label": one.table },
    h("h3", null, one.table),
    h("ul", { class: "lines" }, one.columns.map((column) => line(one, column))),
    one.unique_keys.map((key) => h("p", null, `Unique key ${key.name}: ${key.columns.join(", ")}`)),
    one.foreign_keys.map((key) => h("p", null, `Foreign key ${key.columns.join(", ")} references ${key.parent_key} of ${key.parent}`)),
    one.since.map((since) => h("p", { class: "quiet" }, "DDL after the last row change: ", h("code", null, since.statement))),
  );

function line({ primary_key: key }, column) {
  const notes = [key.includes(column.name) && "primary key", column.nullable && "nullable", column.generated && "generated", column.default !== null && `default ${column.default}`];
  return h("li", { key: column.name }, h("strong", null, column.name), h("code", null, column.column_type ?? "unknown type"), h("small", null, notes.filter(Boolean).join(", ")));
}
