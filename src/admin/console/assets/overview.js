// The overview: problems first, then channels, feeds and sites.

import { ask, may } from "./api.js";
import { applications } from "./app.js";
import { keepAsking } from "./asking.js";
import { refusal } from "./dialogs.js";
import { h } from "./dom.js";
import { bytes, count, duration, many } from "./format.js";
import { directionsOf, feedsOf, findings, lagOf, mergerOf, nodeState, roleOf, sites, stateOf, troubleOf } from "./health.js";
import { held } from "./held.js";
import { summary } from "./homes.js";
import { lags, live, rate, route } from "./live.js";
import { badge, empty, notice, sign, sparkline, tag, way } from "./parts.js";

const AGAIN_MS = 3_000;

let copies;
let homes;

export const title = () => "Overview";

export function enter(_, redraw) {
  copies = keepAsking(() => ask("/v1/copies"), AGAIN_MS, redraw);
  homes = keepAsking(() => ask("/v1/homes"), AGAIN_MS, redraw);
}

export const leave = () => [copies, homes].forEach((one) => one.stop());

export function view() {
  const { report } = live;
  return [
    headline(report),
    held(report.channels),
    h("section", { "aria-labelledby": "channels" }, h("h2", { id: "channels" }, "Channels"), channels(report), may("admin") && h("p", { class: "links" }, h("a", { href: "#/settings" }, "Add a channel"), h("a", { href: "#/configuration" }, "Export the configuration"))),
    feedsOf(report).length > 0 && h("section", { "aria-labelledby": "feeds", key: "feeds" }, h("h2", { id: "feeds" }, "Feeds"), feedsOf(report).map((one) => feed(report, one))),
    applications(report),
    homeMaps(),
    h("section", { "aria-labelledby": "sites" }, h("h2", { id: "sites" }, "Sites"), h("div", { class: "sites" }, sites(report).map((site) => card(report, site)))),
  ];
}

/** Status 503 means that there is a map, and that it cannot be read. The page has its own warning for a node that does not respond. */
function homeMaps() {
  const { answer, trouble } = homes;
  const isUnreadable = trouble?.status === 503;
  if (!isUnreadable && !answer?.length) return null;
  return h("section", { "aria-labelledby": "homes", key: "homes" }, h("h2", { id: "homes" }, "Home maps"), isUnreadable ? refusal(trouble) : answer.map(summary));
}

function headline(report) {
  const found = findings(report, copies.answer ?? []);
  const grave = found.filter((one) => one.weight !== "note");
  const problems = grave.reduce((sum, one) => sum + one.count, 0);
  const isPaused = (one) => stateOf(report, one) === "paused";
  const paused = [[report.channels, "direction"], [feedsOf(report), "feed"]].map(([all, noun]) => [all.filter(isPaused).length, noun]).filter(([number]) => number);
  const weight = found.some((one) => one.weight === "bad") ? "bad" : grave.length ? "warn" : paused.length ? "paused" : "good";
  const going = report.channels.filter((one) => !isPaused(one));
  const known = going.map((one) => one.lag_ms).filter((lag) => lag !== null);
  const within = duration(Math.ceil((Math.max(0, ...known) + 1) / 100) * 100);
  const calm = going.length < report.channels.length ? `In the other directions, the lag is below ${within}.` : `The lag is below ${within} in every direction. No table is known to differ.`;
  const resting = `${paused.map(([number, noun]) => many(number, noun)).join(" and ")} ${paused.length === 1 && paused[0][0] === 1 ? "is" : "are"} paused`;
  return h(
    "section",
    { class: `headline is-${weight}`, "aria-live": "polite" },
    h("h1", null, sign(weight), grave.length ? `${many(problems, "problem needs", "problems need")} attention` : paused.length ? resting : "Replication is healthy"),
    !grave.length && known.length > 0 && h("p", null, calm),
    found.map((one) => notice({ ...one, more: one.more && firstSentence(one.more) })),
  );
}

/** The page of the channel or feed shows the whole text. */
const firstSentence = (text) => (text.length > 220 ? `${text.slice(0, 200)}\u2026` : text);

function channels(report) {
  const names = [...new Set(report.channels.map((one) => one.name))].sort();
  if (!names.length) return empty("No channels yet", "A channel defines which tables are replicated between two databases.");
  return names.map((name) =>
    h(
      "article",
      { class: "channel", key: name },
      h("h3", null, h("a", { href: `#/channel/${encodeURIComponent(name)}` }, name)),
      h("ul", { class: "directions" }, directionsOf(report, name).map((one) => line(report, one))),
    ),
  );
}

function line(report, direction) {
  const speed = lagOf(report, direction) === null ? null : rate(direction);
  return h(
    "li",
    { key: route(direction) },
    way(direction.from, direction.to),
    badge(stateOf(report, direction)),
    h("span", { class: "number", "data-name": "lag" }, duration(lagOf(report, direction)), h("small", null, "lag")),
    sparkline(lags(direction)),
    h("span", { class: "number", "data-name": "rate" }, speed === null ? "\u2013" : count(speed), h("small", null, "rows/s")),
    h(
      "span",
      { class: "number", "data-name": "conflicts" },
      h("a", { href: `#/conflicts?instance=${encodeURIComponent(direction.to)}&channel=${encodeURIComponent(direction.name)}` }, direction.conflicts_24h === undefined ? "\u2013" : count(direction.conflicts_24h)),
      h("small", null, direction.conflicts_24h === 1 ? "conflict in 24 h" : "conflicts in 24 h"),
    ),
  );
}

/** A feed without a sink shows the lag of its slowest reader. */
function feed(report, one) {
  const speed = rate(one);
  const number = (name, value, unit) => h("span", { class: "number", "data-name": name }, value, h("small", null, unit));
  const lag = one.to ? lagOf(report, one) : one.readers[0]?.lag_ms;
  return h(
    "article",
    { class: "feed", key: one.name, "aria-label": `Feed ${one.name}` },
    h("h3", null, h("a", { href: `#/feed/${encodeURIComponent(one.name)}` }, one.name)),
    h(
      "ul",
      { class: "directions" },
      h(
        "li",
        null,
        way(one.from, one.to ?? "HTTP readers"),
        badge(stateOf(report, one)),
        lag !== undefined && number("lag", duration(lag), "lag"),
        one.to && [sparkline(lags(one)), number("rate", speed === null ? "\u2013" : count(speed), "sent/s")],
        number("readers", count(one.reader_count), one.reader_count === 1 ? "reader" : "readers"),
      ),
    ),
  );
}

function card(report, site) {
  return h(
    "article",
    { class: "site", key: site.name },
    h("h3", null, site.name, site.name === report.site && h("small", null, "this site")),
    h(
      "ul",
      { class: "nodes" },
      site.nodes.map((node) =>
        h(
          "li",
          { key: node.id, class: `is-${nodeState(node)[0]}` },
          sign(nodeState(node)[0]),
          h("span", null, h("a", { href: `#/node/${encodeURIComponent(node.id)}` }, node.id), node.id === report.node && h("small", null, "this node")),
          h("small", null, !node.alive ? "unreachable" : node.drained ? "drained" : roleOf(node)),
        ),
      ),
    ),
    site.instances.map((name) => instance(report, name)),
  );
}

function instance(report, name) {
  const copies = report.sources.filter((one) => one.instance === name);
  const heard = (one) => report.nodes.some((node) => node.id === one.node && node.alive);
  const master = copies.find((one) => one.role === "master" && heard(one));
  const trouble = troubleOf(report, name);
  const captured = master && [trouble ? `lag ${duration(master.lag_ms)}` : `read by ${master.node}, lag ${duration(master.lag_ms)}`, `${bytes(master.buffer_bytes)} buffered`];
  const merger = mergerOf(report, name);
  const others = copies.filter((one) => one !== master && heard(one)).length;
  return h(
    "div",
    { class: "instance", key: name },
    h("strong", null, h("a", { href: `#/instance/${encodeURIComponent(name)}` }, name)),
    trouble && [" ", tag("stopped", trouble.state.replace("is ", ""))],
    h("p", null, merger ? `global binlog of ${many(merger.members.length, "member")}, merged by ${merger.node}` : captured ? captured.join(" \u00b7 ") : copies.length ? "no node is reading the binlog" : "only receives changes", others > 0 && ` \u00b7 ${many(others, "standby node")}`),
  );
}
