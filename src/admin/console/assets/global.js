// The page of a global instance: how far its log is, its members, and what it waits for.

import { ask, may } from "./api.js";
import { confirm } from "./dialogs.js";
import { h } from "./dom.js";
import { bytes, count, duration, many, sentence, some } from "./format.js";
import { mergerOf } from "./health.js";
import { live, lookNow } from "./live.js";
import { empty, figure, notice, tag, takes } from "./parts.js";

/**
 * @typedef {{ code: string, reason: string, member: string | null, since_s: number, can_skip: boolean }} Wait
 * @typedef {{ name: string, is_joined: boolean, lag_seconds: number }} Member
 * @typedef {{ table: string, what: string, waits_for: string[], is_omitted: boolean }} Change
 * @typedef {{ transactions: number, xa_transactions: number, statements: number }} Counters
 * @typedef {{ node: string, position: string | null, gtid: string, wait: Wait | null, members: Member[], unfinished: Change[], counters: Counters }} Merger
 * @typedef {{ instance: string, node: string, listen: string | null, attached: number, bytes: number }} Archive
 */

/** @param {string} name */
const pageOf = (name) => `#/instance/${encodeURIComponent(name)}`;

/**
 * The cards of the instance.
 * @param {string} name
 */
export function globalLog(name) {
  const { report } = /** @type {{ report: { archives: Archive[] } }} */ (/** @type {unknown} */ (live));
  const merger = mergerOf(report, name);
  if (!merger) return empty("No node merges the log", "A node takes over when a majority of the site's nodes is running.");
  const archives = report.archives.filter((one) => one.instance === name);
  return [log(name, merger), members(merger), merger.unfinished.length > 0 && changes(name, merger), clients(archives)];
}

/**
 * @param {string} name
 * @param {Merger} merger
 */
function log(name, { node, position, gtid, wait, counters }) {
  const waiting = wait && { weight: "bad", text: `The log has been waiting for ${duration(wait.since_s * 1000)}`, more: sentence(wait.reason), code: wait.code };
  return h(
    "section",
    { class: "card", key: "log", "aria-label": "Log" },
    h("h2", null, `Merged by ${node}`),
    waiting && notice(waiting, wait.can_skip && skipButton(name, wait.reason)),
    h(
      "dl",
      { class: "figures is-wide" },
      figure("transactions", count(counters.transactions)),
      figure("XA transactions", count(counters.xa_transactions)),
      figure("schema changes", count(counters.statements)),
    ),
    h("p", { class: "quiet" }, `Counted since ${node} started.`),
    h("dl", { class: "positions" }, figure("position", position ?? "none yet"), gtid && figure("GTID", gtid)),
  );
}

/**
 * @param {string} name
 * @param {string} reason
 */
function skipButton(name, reason) {
  const skip = () =>
    confirm({
      title: `Abandon what ${name} waits for?`,
      text: [sentence(reason), "Readers of the log may then see a part of a transaction, or miss rows and need a new dump."],
      verb: "Skip",
      isGrave: true,
      run: async () => {
        await ask(`/v1/instances/${encodeURIComponent(name)}/skip`, { method: "POST" });
        await lookNow();
      },
    });
  return may("operator") ? h("p", null, h("button", { type: "button", onclick: skip }, "Skip")) : takes("operator", "Skips");
}

/** @param {Merger} merger */
function members({ members: all, wait }) {
  /** @param {Member} one */
  const state = (one) => (wait?.member === one.name ? tag("waiting", "awaited") : one.is_joined ? tag("running", "merged") : tag("starting", "joining"));
  /** @param {Member} one */
  const line = (one) => h("li", { key: one.name }, h("a", { href: pageOf(one.name) }, one.name), state(one), h("small", null, `lag ${duration(one.lag_seconds * 1000)}`));
  return h("section", { class: "card", key: "members", "aria-label": "Members" }, h("h2", null, "Members"), h("ul", { class: "lines" }, all.map(line)));
}

/**
 * @param {string} name
 * @param {Merger} merger
 */
function changes(name, { unfinished }) {
  /** @param {Change} change */
  const change = ({ table, what, waits_for: waitsFor, is_omitted: isOmitted }) =>
    h(
      "section",
      { key: table, "aria-label": table },
      h("h3", null, table),
      h("p", null, h("code", null, what)),
      waitsFor.length > 0 && h("p", null, `It waits for ${some(waitsFor, waitsFor.length)}.`),
      isOmitted && notice({ weight: "bad", text: `The rows of ${table} are left out of ${name}`, more: "Finish the change on all shards, and then reload the table at every reader of the log." }),
    );
  return h("section", { class: "card", key: "changes", "aria-label": "Unfinished schema changes" }, h("h2", null, "Unfinished schema changes"), unfinished.map(change));
}

/** @param {Archive[]} archives */
function clients(archives) {
  /** @param {Archive} one */
  const line = (one) =>
    h("li", { key: one.node }, h("strong", null, one.node), h("code", null, one.listen ?? "no address"), h("small", null, `${many(one.attached, "client")}, ${bytes(one.bytes)} on disk`));
  return h("section", { class: "card", key: "clients", "aria-label": "Binlog servers" }, h("h2", null, "Binlog servers"), h("ul", { class: "lines" }, archives.map(line)));
}
