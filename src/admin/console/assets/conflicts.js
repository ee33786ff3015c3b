// Conflicts on record: both rows side by side, and the way to the other one.

import { ask, may } from "./api.js";
import { confirm } from "./dialogs.js";
import { h } from "./dom.js";
import { many, moment } from "./format.js";
import { live } from "./live.js";
import { merged } from "./merged.js";
import { empty, heading } from "./parts.js";

const PAGE = 20;

let shown = null;

export const title = () => "Conflicts";

export function enter(about, redraw) {
  shown = { about: { ...about }, list: null, trouble: null, hasMore: false, isAsked: false, redraw };
}

/** Instances that changes go into: there conflicts are decided. */
const targets = (channel) =>
  [...new Set((live.report?.channels ?? []).filter((one) => !channel || one.name === channel).map((one) => one.to))].sort();

/** That of the site whose node is asked, if it has one. */
const firstInstance = (channel) => targets(channel).find((one) => one.startsWith(`${live.report.site}.`)) ?? targets(channel)[0];

async function load(before) {
  const page = shown;
  page.isAsked = true;
  const { instance, channel, table, key } = page.about;
  const query = new URLSearchParams({ instance, limit: PAGE });
  for (const [name, value] of Object.entries({ channel, table, key, before })) if (value) query.set(name, value);
  try {
    const { conflicts } = await ask(`/v1/conflicts?${query}`);
    page.list = before ? [...page.list, ...conflicts] : conflicts;
    page.hasMore = conflicts.length === PAGE;
    page.counted = counted(instance);
    page.trouble = null;
  } catch (error) {
    page.trouble = error.message;
  }
  page.redraw();
}

/** Conflicts that the directions into the instance have met so far. */
const counted = (instance) => live.report.channels.filter((one) => one.to === instance).reduce((sum, one) => sum + one.conflicts, 0);

export function view() {
  shown.about.instance ||= firstInstance(shown.about.channel);
  if (!shown.about.instance) return [heading("Conflicts"), empty("No channels yet", "Conflicts are between sites that a channel joins.")];
  if (!shown.isAsked) load();
  const { list, trouble, hasMore, about } = shown;
  const news = list && counted(about.instance) - shown.counted;
  return [
    heading("Conflicts", "Changes that met a row which their writer had not seen. The newer row stands at all sites, or the two are merged; what lost is kept here."),
    filters(about),
    trouble && h("p", { class: "refusal", role: "alert" }, trouble),
    news > 0 && h("button", { type: "button", onclick: () => load() }, `Show ${many(news, "new conflict")}`),
    list && !list.length && empty("No conflicts", about.channel || about.table || about.key ? "None on record is like that." : `None is on record at ${about.instance}.`),
    list?.length > 0 && h("ol", { class: "conflicts" }, list.map(card)),
    hasMore && h("button", { type: "button", onclick: () => load(list.at(-1).id) }, "Show older ones"),
  ];
}

function filters(about) {
  const search = (event) => {
    event.preventDefault();
    const wanted = [...new FormData(event.currentTarget)].filter(([, value]) => value.trim());
    location.hash = `#/conflicts?${new URLSearchParams(wanted.map(([name, value]) => [name, value.trim()]))}`;
  };
  const choice = (name, values, chosen) => h("select", { name, value: chosen ?? "" }, values.map((value) => h("option", { value }, value || "all")));
  const channels = [...new Set(live.report.channels.map((one) => one.name))].sort();
  return h(
    "form",
    { class: "filters", onsubmit: search, "aria-label": "Which conflicts" },
    h("label", null, "On record at", choice("instance", targets(), about.instance)),
    h("label", null, "Channel", choice("channel", ["", ...channels], about.channel)),
    h("label", null, "Table", h("input", { name: "table", value: about.table ?? "", autocomplete: "off", spellcheck: "false" })),
    h("label", null, "Key or value", h("input", { name: "key", value: about.key ?? "", autocomplete: "off", spellcheck: "false" })),
    h("button", null, "Show"),
  );
}

const RULINGS = {
  open: "The channel's rule has not decided yet.",
  overturned: "The other row was written again, by ",
  repaired: "Asked for by ",
  upheld: "The channel's rule left it so: ",
  superseded: "A newer change made it void: ",
  abandoned: "The other row could not be written: ",
};

/** What an operator had done: it has no rows. */
const noted = ({ id, verdict, scn, source, channel, note, time_ms }) =>
  h(
    "li",
    { class: "card", key: `${shown.about.instance} ${id}` },
    h("header", null, h("h2", null, verdict === "skipped" ? `A change of ${source} was skipped` : `Changes of ${source} were written again`), h("small", null, `${moment(time_ms)} \u00b7 ${channel}`)),
    h("p", null, note),
    h("p", { class: "quiet" }, `SCN ${scn}`),
  );

function card(conflict) {
  if (conflict.note !== undefined) return noted(conflict);
  const hasIncomingWon = ["incoming-won", "local-evicted"].includes(conflict.verdict);
  const [won, lost] = hasIncomingWon ? [conflict.incoming, conflict.local] : [conflict.local, conflict.incoming];
  const isEviction = conflict.verdict.endsWith("evicted");
  const { ruling, ruled_by: by } = conflict;
  const key = Object.entries(conflict.key).map(([name, value]) => `${name} ${value}`).join(", ");
  return h(
    "li",
    { class: "card conflict", key: `${shown.about.instance} ${conflict.id}` },
    h("header", null, h("h2", null, conflict.table, key && h("span", null, key)), h("small", null, h("time", { datetime: new Date(conflict.time_ms).toISOString() }, moment(conflict.time_ms)), ` \u00b7 ${conflict.channel}`)),
    isEviction && h("p", null, "A newer row has the same value in a unique key, so this one was removed."),
    conflict.verdict === "repaired" && h("p", null, `A repair replaced what ${conflict.source} had.`),
    conflict.kind === "inserts" && h("p", null, isEviction ? "To keep both, insert it once more, with another value in that key." : "Both sites inserted a row under this key. To keep both, insert the one that lost once more, under a key of its own."),
    conflict.merged ? merged(conflict, shown.about.instance, cell) : rows(won, lost, ruling === "overturned", conflict.changed_since),
    conflict.changed_since && h("p", null, "The row was changed since: neither of the two stands now."),
    ruling && h("p", { class: "quiet" }, RULINGS[ruling] ?? `${ruling}: `, ruling !== "open" && by),
    may("operator") && conflict.replayable && h("div", { class: "buttons" }, h("button", { type: "button", onclick: () => take(conflict, lost) }, "Take the other row")),
  );
}

/** What both have in common is folded away. */
function rows(won, lost, isOverturned, isChanged) {
  const names = [...new Set([...Object.keys(won.row ?? {}), ...Object.keys(lost.row ?? {})])];
  const isEqual = (name) => won.row && lost.row && won.row[name] === lost.row[name];
  const same = names.filter(isEqual);
  const head = (text, side) =>
    h("th", { scope: "col", role: "columnheader" }, text, h("small", null, [side.instance, side.time_ms && moment(side.time_ms)].filter(Boolean).join(", ")));
  const isWhole = won.row && lost.row;
  // A row that is not there is said to be so once, beside all of the other.
  const part = (side, name, at, names) => (side.row || at === 0) && cell(side, name, side.row ? 1 : names.length);
  const line = (isDifferent) => (name, at, names) =>
    h(
      "tr",
      { key: name, role: "row", class: isDifferent && isWhole ? "differs" : "" },
      h("th", { scope: "row", role: "rowheader" }, isDifferent && isWhole && h("span", { class: "unequal", role: "img", "aria-label": "differs" }, "\u2260"), name),
      part(won, name, at, names),
      part(lost, name, at, names),
    );
  const table = (label, names, isDifferent) =>
    h(
      "table",
      { role: "table", "aria-label": label },
      h("thead", { role: "rowgroup" }, h("tr", { role: "row" }, h("th", { scope: "col", role: "columnheader" }, h("span", { class: "unseen" }, "Column")), head(isOverturned ? "Stood first" : isChanged ? "Won" : "Stands", won), head(isOverturned ? "Written again" : "Lost", lost))),
      h("tbody", { role: "rowgroup" }, names.map(line(isDifferent)), !names.length && whole(won, lost)),
    );
  return [
    table("What differs", names.filter((name) => !isEqual(name)), true),
    same.length > 0 && h("details", null, h("summary", null, `${many(same.length, "column")} alike`), table("What is alike", same, false)),
  ];
}

/** Neither row can be shown by its columns. */
const whole = (won, lost) => h("tr", { role: "row" }, h("th", { scope: "row", role: "rowheader" }, "row"), cell(won), cell(lost));

function cell(side, name, rowspan = 1) {
  const said = (text) => h("td", { role: "cell", rowspan }, h("em", null, text));
  if (side.too_long) return said("too long to show");
  if (!side.row) return said(side.time_ms ? "deleted" : "no row");
  const value = side.row[name];
  if (value === undefined) return said("no such column");
  if (value === null) return said("NULL");
  return value === "" ? said("empty") : h("td", { role: "cell" }, value);
}

function take(conflict, lost) {
  const { instance } = shown.about;
  const from = lost.instance ? ` of ${lost.instance}` : "";
  const isGone = !lost.row && !lost.too_long;
  confirm({
    title: isGone ? "Delete the row again?" : `Take the row${from}?`,
    text: [
      isGone
        ? `The row of ${conflict.table} is deleted at ${instance}, as if your application did it, and then at all sites.`
        : `The row${from} is written at ${instance} as a new change, as if your application did it. It replaces the one that stands now, at all sites.`,
      "If anybody has changed the row since, it stays as it is.",
    ],
    verb: isGone ? "Delete it" : "Take this row",
    isGrave: isGone,
    run: async () => {
      await ask(`/v1/conflicts/${encodeURIComponent(instance)}/${conflict.id}/replay`, { method: "POST" });
      await load();
    },
  });
}
