// A home map: which site writes each bucket, which buckets are moving, and which writes went to the wrong site.

import { ask } from "./api.js";
import { keepAsking } from "./asking.js";
import { refusal } from "./dialogs.js";
import { h } from "./dom.js";
import { count, many, sentence, some } from "./format.js";
import { empty, figure, heading, notice, tag } from "./parts.js";

/**
 * The JSON of the routes, as far as this page uses it.
 * @typedef {{ first: number, last: number, home: string, state: "open" | "moving" }} HomeRange
 * @typedef {{ name: string, site: string, version: number, channel: string, tables: Record<string, string>, sites: string[], by: string, buckets: number, bounds?: number[], values?: string[], ranges: HomeRange[] }} HomeMap
 * @typedef {{ instance: string, table: string, key: string, bucket: number | null, scn: string, committed: string, kind: keyof typeof KINDS }} MisroutedRow
 * @typedef {{ rows: MisroutedRow[], missing: string[] }} MisroutedList
 */

const MAP_AGAIN_MS = 1_000;
/** Each request reads a table at every site. */
const MISROUTED_AGAIN_MS = 5_000;
const ANSWER_MAX_MS = 15_000;
const PAGE = 50;
/** The number of colours in the style sheet. */
const COLOURS = 4;

const KINDS = {
  misrouted: "The bucket was not open at this site.",
  unmapped: "The key is NULL or has no bucket.",
  late: "It was written after a forced move.",
};

/** @type {{ redraw: () => void, listed: number, map: import("./asking.js").Asked<HomeMap>, misrouted: import("./asking.js").Asked<MisroutedList> }} */
let shown;

/** @param {{ name: string }} place */
export const title = ({ name }) => `Home map ${name}`;

/**
 * @param {{ name: string }} place
 * @param {() => void} redraw
 */
export function enter({ name }, redraw) {
  /** @param {string} path */
  const read = (path) => () => ask(`/v1/homes/${encodeURIComponent(name)}${path}`, { within: ANSWER_MAX_MS });
  // One row more than is shown tells whether there are older ones.
  shown = { redraw, listed: PAGE, map: keepAsking(read(""), MAP_AGAIN_MS, redraw), misrouted: keepAsking(read(`/misrouted?limit=${PAGE + 1}`), MISROUTED_AGAIN_MS, redraw) };
}

export const leave = () => [shown.map, shown.misrouted].forEach((one) => one.stop());

/** @param {HomeRange[]} ranges */
const size = (ranges) => ranges.reduce((sum, { first, last }) => sum + last - first + 1, 0);
/** @param {HomeRange} range */
const span = ({ first, last }) => (first === last ? `${first}` : `${first}-${last}`);
/** @param {HomeMap} map */
const movingOf = (map) => map.ranges.filter((range) => range.state === "moving");
/**
 * @param {HomeMap} map
 * @param {string} site
 */
const colour = (map, site) => `home-${map.sites.indexOf(site) % COLOURS}`;

/**
 * All buckets from left to right, and how many are open at each site.
 * @param {HomeMap} map
 */
function picture(map) {
  /** @param {HomeRange} range */
  const part = (range) =>
    h("rect", { x: range.first, width: size([range]), height: 1, class: range.state === "moving" ? "is-moving" : colour(map, range.home) }, h("title", null, `${span(range)}: ${range.state === "moving" ? "moving to " : ""}${range.home}`));
  /**
   * @param {string} kind
   * @param {string} text
   */
  const key = (kind, text) => h("li", null, h("span", { class: `swatch ${kind}` }), text);
  /** @param {string} site */
  const open = (site) => size(map.ranges.filter((range) => range.state === "open" && range.home === site));
  const moving = size(movingOf(map));
  return [
    h("svg", { class: "buckets", viewBox: `0 0 ${map.buckets} 1`, preserveAspectRatio: "none", "aria-hidden": "true" }, map.ranges.map(part)),
    h("ul", { class: "legend" }, map.sites.map((site) => key(colour(map, site), `${site}: ${many(open(site), "bucket")}`)), moving > 0 && key("is-moving", `moving: ${many(moving, "bucket")}`)),
  ];
}

/**
 * For the overview.
 * @param {HomeMap} map
 */
export const summary = (map) =>
  h("article", { class: "card", key: map.name, "aria-label": `Home map ${map.name}` }, h("h3", null, h("a", { href: `#/homes/${encodeURIComponent(map.name)}` }, map.name)), picture(map));

/** @param {{ name: string }} place */
export function view({ name }) {
  const { answer: map, trouble } = shown.map;
  if (trouble?.status === 404) return empty(`This site has no home map ${name}`, sentence(trouble.message));
  return [
    heading(`Home map ${name}`, map && [h("a", { href: `#/channel/${encodeURIComponent(map.channel)}` }, `Channel ${map.channel}`), `The map as site ${map.site} knows it. Use weft home move to give buckets another home.`]),
    trouble && h("div", { role: "alert" }, refusal(trouble), map && h("p", { class: "quiet" }, "The map below may be out of date.")),
    !map && !trouble && h("p", { class: "waiting" }, "Loading the map\u2026"),
    map && [moves(map), buckets(map)],
    misrouted(),
  ];
}

/** @param {HomeMap} map */
function moves(map) {
  const moving = movingOf(map);
  /** @param {string} site */
  const to = (site) => moving.filter((range) => range.home === site);
  return map.sites
    .filter((site) => to(site).length)
    .map((site) => notice({ weight: "warn", text: `${many(size(to(site)), "bucket is", "buckets are")} moving to ${site}`, more: `Applications must not write to these buckets until the move has finished: ${some(to(site).map(span), 8)}.` }));
}

/**
 * The keys of a range, unless they are spread over all buckets.
 * @param {HomeMap} map
 * @param {HomeRange} range
 */
function keysOf({ bounds = [], values }, { first, last }) {
  if (values) return some(values.slice(first, last + 1));
  const limits = [first > 0 && `from ${bounds[first - 1]}`, last < bounds.length && `below ${bounds[last]}`].filter(Boolean);
  return limits.join(", ") || "all";
}

/**
 * @param {string} name
 * @param {...unknown} content
 */
const cell = (name, ...content) => h("td", { "data-name": name }, h("span", null, content));
/**
 * @param {(string | false)[]} heads
 * @param {unknown[]} rows
 */
const listing = (heads, rows) => h("table", { class: "listing" }, h("thead", null, h("tr", null, heads.filter(Boolean).map((head) => h("th", { scope: "col" }, head)))), h("tbody", null, rows));

/** @param {HomeMap} map */
function buckets(map) {
  const hasKeys = Boolean(map.bounds || map.values);
  /** @param {HomeRange} range */
  const row = (range) =>
    h("tr", { key: range.first }, h("th", { scope: "row" }, span(range)), hasKeys && cell("keys", keysOf(map, range)), cell("home", range.home), cell("state", tag(range.state === "open" ? "running" : "waiting", range.state)));
  const more = map.ranges.length - shown.listed;
  const showMore = () => ((shown.listed += 10 * PAGE), shown.redraw());
  return h(
    "section",
    { class: "card", "aria-label": "Buckets" },
    h("h2", null, many(map.buckets, "bucket")),
    picture(map),
    h("dl", { class: "figures is-wide" }, figure("keys are mapped by", map.by), figure("version", map.version), Object.entries(map.tables).map(([table, column]) => figure(`key of ${table}`, column))),
    listing(["Buckets", hasKeys && "Keys", "Home", "State"], map.ranges.slice(0, shown.listed).map(row)),
    more > 0 && h("div", { class: "buttons" }, h("button", { type: "button", onclick: showMore }, `Show more (${count(more)})`)),
  );
}

function misrouted() {
  const { answer, trouble } = shown.misrouted;
  /** @param {MisroutedRow} one */
  const row = (one) =>
    h(
      "tr",
      { key: `${one.instance} ${one.scn} ${one.table} ${one.key}` },
      h("th", { scope: "row" }, one.table, h("small", null, one.key)),
      cell("written at", one.instance),
      cell("bucket", one.bucket ?? "none"),
      cell("kind", one.kind, h("small", null, KINDS[one.kind])),
      cell("committed", one.committed),
    );
  return h(
    "section",
    { class: "card", "aria-label": "Misrouted writes" },
    h("h2", null, "Misrouted writes"),
    trouble && h("div", { role: "alert" }, refusal(trouble)),
    answer?.missing.map((more) => notice({ weight: "warn", text: "The writes of one instance are missing", more })),
    !answer && !trouble && h("p", { class: "quiet" }, "Loading\u2026"),
    answer && h("p", { class: "quiet" }, answer.rows.length ? "These rows were written at a site that was not their home. They were replicated like any others." : "No misrouted writes are listed."),
    answer && answer.rows.length > 0 && listing(["Row", "Written at", "Bucket", "Kind", "Committed"], answer.rows.slice(0, PAGE).map(row)),
    answer && answer.rows.length > PAGE && h("p", { class: "quiet" }, `Only the newest ${PAGE} are shown. Use weft home misrouted to list more.`),
  );
}
