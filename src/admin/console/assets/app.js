// An application of the sync gateway: its state at each node, and its tables. The page never requests rows.

import { h } from "./dom.js";
import { bytes, count, duration, many, sentence } from "./format.js";
import { live } from "./live.js";
import { empty, figure, heading, notice, tag } from "./parts.js";

/**
 * One application on one node, as `/v1/status` reports it.
 * @typedef {{ name: string, node: string, instance: string, ready: boolean, reason: string | null, subscriptions: number, subscriptions_max: number, connections: number, window_bytes: number, window_bytes_max: number, lag_ms: number | null, tables: string[], broken_tables: Record<string, string> }} AppAtNode
 * @typedef {{ apps?: AppAtNode[] } | null} Report
 */

/** @param {{ name: string }} place */
export const title = ({ name }) => `Application ${name}`;

/**
 * @param {Report} report
 * @param {string} name
 */
const nodesOf = (report, name) => (report?.apps ?? []).filter((one) => one.name === name).sort((a, b) => a.node.localeCompare(b.node));

/** @param {AppAtNode} one */
function state(one) {
  if (!one.ready) return tag("stopped", "not ready");
  return Object.keys(one.broken_tables).length > 0 ? tag("warn", "degraded") : tag("good", "ready");
}

/**
 * The section of the overview. It is left out if no reachable node serves an application.
 * @param {Report} report
 */
export function applications(report) {
  const names = [...new Set((report?.apps ?? []).map((one) => one.name))].sort();
  const summary = (/** @type {string} */ name) =>
    h(
      "article",
      { class: "feed", key: name, "aria-label": `Application ${name}` },
      h("h3", null, h("a", { href: `#/app/${encodeURIComponent(name)}` }, name)),
      h("ul", { class: "directions" }, nodesOf(report, name).map(line)),
    );
  return names.length > 0 && h("section", { "aria-labelledby": "apps", key: "apps" }, h("h2", { id: "apps" }, "Applications"), names.map(summary));
}

/** @param {AppAtNode} one */
const line = (one) =>
  h(
    "li",
    { key: one.node },
    h("span", { class: "way" }, `${one.instance} at ${one.node}`),
    state(one),
    h("span", { class: "number", "data-name": "lag" }, duration(one.lag_ms), h("small", null, "lag")),
    h("span", { class: "number", "data-name": "readers" }, count(one.subscriptions), h("small", null, one.subscriptions === 1 ? "subscription" : "subscriptions")),
  );

/** @param {{ name: string }} place */
export function view({ name }) {
  const nodes = nodesOf(live.report, name);
  if (nodes.length === 0) return empty(`No reachable node serves the application ${name}`, "It may have been removed from the configuration.");
  return [heading(name, `An application of the sync gateway, served by ${many(nodes.length, "node")}.`), nodes.map(card)];
}

/** @param {AppAtNode} one */
const card = (one) =>
  h(
    "article",
    { class: "direction", key: one.node, "aria-label": one.node },
    h("header", null, h("h2", null, h("a", { href: `#/node/${encodeURIComponent(one.node)}` }, one.node)), state(one)),
    one.reason && notice({ weight: "bad", text: "This node cannot serve clients", more: sentence(one.reason) }),
    Object.entries(one.broken_tables).map(([table, reason]) => notice({ weight: "bad", text: `Clients cannot use ${table}`, more: sentence(reason) })),
    h(
      "dl",
      { class: "figures is-wide" },
      figure("lag", duration(one.lag_ms)),
      figure(`subscriptions, of ${count(one.subscriptions_max)}`, count(one.subscriptions)),
      figure("sockets and streams", count(one.connections)),
      figure(`recent changes, of ${bytes(one.window_bytes_max)}`, bytes(one.window_bytes)),
    ),
    h("dl", { class: "positions" }, figure("instance", one.instance), figure("tables", one.tables.join(", "))),
  );
