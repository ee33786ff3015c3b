// The conflict log: its filters, its pages, and restoring a row that lost.

import { ask, may } from "./api.js";
import { confirm } from "./dialogs.js";
import { h } from "./dom.js";
import { keyText, many, moment } from "./format.js";
import { live } from "./live.js";
import { merged } from "./merged.js";
import { columnValue, empty, heading } from "./parts.js";

const PAGE = 20;
const RETRY_MS = 3_000;

let shown = null;

export const title = () => "Conflicts";

export function enter(about, redraw) {
  shown = { about: { ...about }, list: null, trouble: null, hasMore: false, isAsked: false, isLoading: false, redraw };
}

export function leave() {
  clearTimeout(shown.retry);
  shown.isLeft = true;
}

/** The instances that have a conflict log. A repair is recorded at its source, so that is every instance of a channel. */
const instances = (channel) => {
  const directions = (live.report?.channels ?? []).filter((one) => !channel || one.name === channel);
  return { targets: [...new Set(directions.map((one) => one.to))].sort(), all: [...new Set(directions.flatMap((one) => [one.from, one.to]))].sort() };
};

/** A target at the site of this console, if there is one. */
function firstInstance(channel) {
  const { targets } = instances(channel);
  return targets.find((one) => one.startsWith(`${live.report.site}.`)) ?? targets[0];
}

async function request(wanted) {
  const query = new URLSearchParams(Object.entries(wanted).filter(([, value]) => value));
  return (await ask(`/v1/conflicts?${query}`)).conflicts;
}

/** Loads the newest page, or appends the page before an id. A failed request is repeated until the page is left. */
async function load(before) {
  const page = shown;
  if (page.isLoading) return;
  Object.assign(page, { isAsked: true, isLoading: true });
  clearTimeout(page.retry);
  const { instance, channel, table, key } = page.about;
  try {
    const conflicts = await request({ instance, channel, table, key, before, limit: PAGE });
    page.list = before ? [...page.list, ...conflicts] : conflicts;
    page.hasMore = conflicts.length === PAGE;
    if (!before) page.counted = counted(instance);
    page.trouble = null;
  } catch (error) {
    page.trouble = error.message;
    if (!page.isLeft) page.retry = setTimeout(() => load(before), RETRY_MS);
  }
  page.isLoading = false;
  page.redraw();
}

/** Loads one entry again, and keeps the rest of the list. */
async function refresh(page, id) {
  const [entry] = await request({ instance: page.about.instance, before: id + 1, limit: 1 }).catch(() => []);
  page.list = page.list.map((one) => (one.id === entry?.id ? entry : one));
  page.redraw();
}

/** The number of conflicts that the directions into the instance have had since they started. */
const counted = (instance) => live.report.channels.filter((one) => one.to === instance).reduce((sum, one) => sum + one.conflicts, 0);

export function view() {
  shown.about.instance ||= firstInstance(shown.about.channel);
  if (!shown.about.instance) return [heading("Conflicts"), empty("No channels yet", "Conflicts occur between sites that a channel connects.")];
  if (!shown.isAsked) load();
  const { list, trouble, hasMore, about } = shown;
  const news = list && counted(about.instance) - shown.counted;
  return [
    heading("Conflicts", "Rows that were changed at two sites at the same time. One row wins at all sites, or the two are merged. Repairs and skipped changes are recorded here too."),
    filters(about),
    trouble && h("p", { class: "refusal", role: "alert" }, trouble, " This page keeps retrying."),
    news > 0 && h("button", { type: "button", onclick: () => load() }, `Show ${many(news, "new conflict")}`),
    list && !list.length && empty("No conflicts", about.channel || about.table || about.key ? "No entry matches these filters." : `The conflict log of ${about.instance} is empty.`),
    list?.length > 0 && h("ol", { class: "conflicts" }, list.map(card)),
    hasMore && h("button", { type: "button", onclick: () => load(shown.list.at(-1).id) }, "Show older entries"),
  ];
}

function filters(about) {
  const search = (event) => {
    event.preventDefault();
    const wanted = [...new FormData(event.currentTarget)].filter(([, value]) => value.trim());
    const location = `#/conflicts?${new URLSearchParams(wanted.map(([name, value]) => [name, value.trim()]))}`;
    if (window.location.hash === location) load();
    else window.location.hash = location;
  };
  const choice = (name, values, chosen) => h("select", { name, value: chosen ?? "" }, values.map((value) => h("option", { value }, value || "all")));
  const channels = [...new Set(live.report.channels.map((one) => one.name))].sort();
  return h(
    "form",
    { class: "filters", onsubmit: search, "aria-label": "Filters" },
    h("label", null, "Recorded at", choice("instance", instances().all, about.instance)),
    h("label", null, "Channel", choice("channel", ["", ...channels], about.channel)),
    h("label", null, "Table", h("input", { name: "table", value: about.table ?? "", autocomplete: "off", spellcheck: "false" })),
    h("label", null, "Key or value", h("input", { name: "key", value: about.key ?? "", autocomplete: "off", spellcheck: "false" })),
    h("button", null, "Show"),
  );
}

const RULINGS = {
  open: () => "The channel's conflict rule has not decided yet.",
  overturned: (by) => `The row that lost was restored by ${by}.`,
  repaired: (by) => `Requested by ${by}.`,
  upheld: (by) => `The channel's conflict rule confirmed this result (${by}).`,
  superseded: (by) => `A newer change has replaced both rows (${by}).`,
  abandoned: (by) => `The other row could not be written (${by}).`,
};

/** An operator's action, which has no rows. */
const noted = ({ id, verdict, scn, source, channel, note, time_ms }) =>
  h(
    "li",
    { class: "card", key: `${shown.about.instance} ${id}` },
    h("header", null, h("h2", null, verdict === "skipped" ? `A change from ${source} was skipped` : `Changes from ${source} were applied again`), h("small", null, `${moment(time_ms)} \u00b7 ${channel}`)),
    h("p", null, note),
    h("p", { class: "quiet" }, `SCN ${scn}`),
  );

/** Whether the row was lost because its parent was gone. */
const isOfParent = (verdict) => verdict === "parent-deleted" || verdict.startsWith("orphan-");

/** What happened, where that is not plain from the two rows. */
function explanation({ verdict, kind, source }) {
  const here = shown.about.instance;
  if (verdict === "repaired") return `A repair replaced the row at ${source} with the row from ${here}.`;
  if (verdict === "discarded") return `This change from ${source} was not applied at ${here}.`;
  if (isOfParent(verdict)) return `The parent of this row was deleted, so ${verdict === "orphan-nulled" ? "its reference was set to NULL" : "the row was deleted too"}.`;
  if (verdict === "restricted") return `This change from ${source} was undone, because a row at ${here} still refers to this one.`;
  if (verdict.endsWith("evicted")) return `Two rows had the same value in a unique key, so the older one was deleted.${kind === "inserts" ? " To keep both, insert it again with another value in that key." : ""}`;
  return kind === "inserts" && "Both sites inserted a row with this primary key. To keep both, insert the row that lost again with a new key.";
}

/** The headings of the columns for the row that won and the row that lost. */
function headings({ verdict, ruling, restored, changed_since: isChanged }) {
  if (verdict === "repaired") return ["Kept", "Replaced"];
  if (verdict === "discarded") return ["Row before the change", "Discarded change"];
  if (ruling === "overturned" || restored) return ["Won at first", "Restored"];
  return [isChanged ? "Won" : "Current row", "Lost"];
}

function card(conflict) {
  if (conflict.note !== undefined) return noted(conflict);
  const { verdict, ruling, ruled_by: by, restored } = conflict;
  const [won, lost] = ["incoming-won", "local-evicted"].includes(verdict) || (isOfParent(verdict) && conflict.local.row) ? [conflict.incoming, conflict.local] : [conflict.local, conflict.incoming];
  const key = keyText(conflict.key);
  const lead = { repaired: "Repair of ", discarded: "Discarded change of " }[verdict];
  return h(
    "li",
    { class: "card conflict", key: `${shown.about.instance} ${conflict.id}` },
    h("header", null, h("h2", null, lead, conflict.table, " ", key && h("span", null, key)), h("small", null, h("time", { datetime: new Date(conflict.time_ms).toISOString() }, moment(conflict.time_ms)), ` \u00b7 ${conflict.channel}`)),
    explanation(conflict) && h("p", null, explanation(conflict)),
    conflict.merged ? merged(conflict, shown.about.instance, cell) : rows(won, lost, headings(conflict), verdict.endsWith("evicted")),
    restored ? h("p", null, "The row that lost was restored, and is the current row.") : conflict.changed_since && h("p", null, "The row has changed again since this conflict, so neither version is current."),
    ruling && h("p", { class: "quiet" }, RULINGS[ruling]?.(by) ?? `${ruling}: ${by}`),
    may("operator") && conflict.replayable && h("div", { class: "buttons" }, h("button", { type: "button", onclick: () => restore(conflict, lost) }, lost.row || lost.too_long ? "Restore the row that lost" : "Apply the delete that lost")),
  );
}

/** Equal columns are folded away, unless `showsEqual` is set: the value that collided in a unique key is one of them. */
function rows(won, lost, [wonHeading, lostHeading], showsEqual) {
  const names = [...new Set([...Object.keys(won.row ?? {}), ...Object.keys(lost.row ?? {})])];
  const isWhole = won.row && lost.row;
  const isEqual = (name) => isWhole && won.row[name] === lost.row[name];
  const folded = showsEqual ? [] : names.filter(isEqual);
  const head = (text, side) =>
    h("th", { scope: "col", role: "columnheader" }, text, h("small", null, [side.instance, side.time_ms && moment(side.time_ms)].filter(Boolean).join(", ")));
  // A missing row is shown once, beside all columns of the other row.
  const part = (side, name, at, names) => (side.row || at === 0) && cell(side, name, side.row ? 1 : names.length);
  const line = (name, at, names) => {
    const differs = isWhole && !isEqual(name);
    return h(
      "tr",
      { key: name, role: "row", class: differs ? "differs" : "" },
      h("th", { scope: "row", role: "rowheader" }, differs && h("span", { class: "unequal", role: "img", "aria-label": "differs" }, "\u2260"), name),
      part(won, name, at, names),
      part(lost, name, at, names),
    );
  };
  const table = (label, names) =>
    h(
      "table",
      { role: "table", "aria-label": label },
      h("thead", { role: "rowgroup" }, h("tr", { role: "row" }, h("th", { scope: "col", role: "columnheader" }, h("span", { class: "unseen" }, "Column")), head(wonHeading, won), head(lostHeading, lost))),
      h("tbody", { role: "rowgroup" }, names.map(line), !names.length && !isWhole && whole(won, lost)),
    );
  return [
    table("The two rows", names.filter((name) => !folded.includes(name))),
    folded.length > 0 && h("details", null, h("summary", null, many(folded.length, "equal column")), table("Equal columns", folded)),
  ];
}

/** Neither row has columns to show. */
const whole = (won, lost) => h("tr", { role: "row" }, h("th", { scope: "row", role: "rowheader" }, "row"), cell(won), cell(lost));

function cell(side, name, rowspan = 1) {
  const said = (text) => h("td", { role: "cell", rowspan }, h("em", null, text));
  if (side.too_long) return said("too long to show");
  if (!side.row) return said(side.time_ms ? "deleted" : "no row");
  const value = side.row[name];
  return value === undefined ? said("no such column") : h("td", { role: "cell" }, columnValue(value));
}

function restore(conflict, lost) {
  const page = shown;
  const { instance } = page.about;
  const from = lost.instance ? ` from ${lost.instance}` : "";
  const isDelete = !lost.row && !lost.too_long;
  confirm({
    title: isDelete ? "Delete the row?" : `Restore the row${from}?`,
    text: [
      isDelete
        ? `The row of ${conflict.table} is deleted at ${instance} as a new change, and then at all sites.`
        : `The row${from} is written at ${instance} as a new change. It replaces the current row at all sites.`,
      "If the row has changed since the conflict, nothing is written.",
    ],
    verb: isDelete ? "Delete the row" : "Restore this row",
    isGrave: isDelete,
    run: async () => {
      await ask(`/v1/conflicts/${encodeURIComponent(instance)}/${conflict.id}/replay`, { method: "POST" });
      await refresh(page, conflict.id);
    },
  });
}
