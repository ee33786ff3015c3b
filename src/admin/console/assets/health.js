// Derives the problems that an operator must know about from a status report.

import { duration, many, sentence, some } from "./format.js";

/** A direction, sink or reader with more lag than this, in milliseconds, gets a warning. */
const LAG_MAX_MS = 30_000;
/** A global binlog that has waited for this many seconds is stalled. */
const STALLED_AFTER_S = 10;

export const isHeard = (report, direction) => report.nodes.some((node) => node.id === direction.node && node.alive);

/** The state of a direction or feed. It is unknown while its node is unreachable. */
export function stateOf(report, direction) {
  if (!isHeard(report, direction)) return "unheard";
  return direction.state === "running" && direction.waits_for ? "waiting" : direction.state;
}

/** The lag of a direction, feed or source; null if its node is unreachable, because the last value is out of date. */
export const lagOf = (report, one) => (isHeard(report, one) ? one.lag_ms : null);

/** `{ state, reason, code }` for an instance that is down or whose binlog is not read; otherwise null. */
export function troubleOf(report, instance) {
  const unread = report.sources.find((one) => one.instance === instance && one.role === "master" && isHeard(report, one) && one.reason);
  if (!report.nodes.some((node) => node.databases_down?.includes(instance))) return unread ? { state: "is not being read", reason: unread.reason, code: unread.code } : null;
  const { reason, code } = unread ?? report.channels.find((one) => one.to === instance && one.waits_for === instance) ?? {};
  return { state: "is unavailable", reason, code };
}

/** The state of a global instance's log, if a reachable node merges it. */
export const mergerOf = (report, instance) => (report.archives ?? []).filter((one) => one.instance === instance && one.global).map((one) => one.global).sort((a, b) => b.term - a.term)[0];

/** The directions of a channel, those that start at this site first. */
export function directionsOf(report, name) {
  const isOurs = (one) => one.from.startsWith(`${report.site}.`);
  return report.channels.filter((one) => one.name === name).sort((a, b) => isOurs(b) - isOurs(a) || a.from.localeCompare(b.from) || a.to.localeCompare(b.to));
}

export const isLate = (one) => one.lag_ms > LAG_MAX_MS;

/** The report omits `feeds` when there are none. */
export const feedsOf = (report) => [...(report.feeds ?? [])].sort((a, b) => a.name.localeCompare(b.name));

export function sites(report) {
  const names = [...new Set([...report.nodes, ...report.sources.map((one) => ({ site: one.instance.split(".")[0] }))].map((one) => one.site))];
  // The site of this console comes first.
  names.sort((a, b) => (b === report.site) - (a === report.site) || a.localeCompare(b));
  return names.map((name) => {
    const nodes = report.nodes.filter((node) => node.site === name).sort((a, b) => a.id.localeCompare(b.id));
    const instances = [...new Set([...report.sources.map((one) => one.instance), ...(report.archives ?? []).map((one) => one.instance), ...report.channels.flatMap((one) => [one.from, one.to])])];
    return {
      name,
      nodes,
      isAway: nodes.length > 0 && nodes.every((node) => !node.alive),
      leader: nodes.find((node) => node.alive && node.leader)?.id ?? null,
      instances: instances.filter((one) => one.startsWith(`${name}.`)).sort(),
    };
  });
}

/** The message brokers to which a node is not connected. */
export const lostBrokers = (node) => (node.brokers ?? []).filter((one) => one.state !== "connected");

/** The icon and the word for the state of a node. */
export function nodeState(node) {
  if (!node.alive) return ["stopped", "unreachable"];
  if (node.reason) return ["bad", "not working"];
  if (lostBrokers(node).length > 0) return ["bad", "no broker"];
  return node.drained ? ["paused", "drained"] : ["good", "healthy"];
}

/** The role of a node in its site. */
export const roleOf = (node) => (!node.alive ? "unknown" : node.leader ? "leader" : "follower");

/** `count` is the number of problems that the finding stands for, such as one for each table. */
const finding = (weight, text, more = null, link = null, count = 1) => ({ weight, text, more, link, count });

/** A finding that is explained by the reason and the code of a direction, feed or instance. */
const explained = (weight, text, { reason, code }, link) => ({ ...finding(weight, text, reason, link), code });

const pageOf = (kind, name) => `#/${kind}/${encodeURIComponent(name)}`;

/**
 * Returns `{ weight: "bad" | "warn" | "note", text, more, code, link, count }` for each problem, the worst first. A cause is
 * reported once, and its consequences are left out. `copies` is the response of `/v1/copies`.
 */
export function findings(report, copies = []) {
  const away = sites(report).filter((site) => site.isAway).flatMap((site) => site.instances);
  const ofInstance = (instance) => {
    const trouble = troubleOf(report, instance);
    return trouble && explained("bad", `Database ${instance} ${trouble.state}`, trouble, pageOf("instance", instance));
  };
  const found = [
    sites(report).flatMap((site) => site.instances).map(ofInstance),
    [...new Set(report.channels.map((one) => one.name))].flatMap((channel) => dataFindings(report, channel)),
    sites(report).flatMap((site) => site.instances).flatMap((instance) => ofGlobal(report, instance)),
    copies.map(ofCopy),
    report.channels.filter((one) => !away.includes(one.to)).map((one) => ofDirection(report, one, away, copies)),
    report.channels.map(({ name, verify }) => verify?.load_needed && finding("note", `Continuous comparison of ${name} is behind schedule`, `To finish in time, set verify.load = "${verify.load_needed}%".`, pageOf("channel", name))),
    feedsOf(report).flatMap((feed) => ofFeed(report, feed, away)),
    (report.apps ?? []).flatMap((app) => ofApp(report, app)),
    sites(report).flatMap(ofSite),
  ];
  const order = ["bad", "warn", "note"];
  return found.flat().filter(Boolean).sort((a, b) => order.indexOf(a.weight) - order.indexOf(b.weight));
}

/** The tables of a channel that are known to differ, and those that must still be compared. */
export function dataFindings(report, channel) {
  const own = (list) => (list ?? []).filter((one) => one.channel === channel);
  const names = (list) => [...new Set(list.map((one) => (one.table === "*" ? "all tables" : one.table)))].sort();
  const different = own(report.differences);
  const unverified = own(report.unverified).filter((one) => !different.some((other) => other.table === one.table));
  const link = `#/verify?channel=${encodeURIComponent(channel)}`;
  const detail = ({ table, rows, problem }) => `${table}: ${problem ?? many(rows, "row differs", "rows differ")}`;
  const reasons = [...new Set(unverified.flatMap((one) => [one.reason, one.problem]).filter(Boolean))].slice(0, 3).map(sentence);
  return [
    different.length > 0 && finding("bad", `The sites of ${channel} differ in ${some(names(different))}`, `${some([...new Set(different.map(detail))])}. Compare the channel to see and repair the rows.`, link, names(different).length),
    unverified.length > 0 && finding("warn", `Unverified in ${channel}: ${some(names(unverified))}`, `${reasons.join(" ")} The sites may differ until a comparison finds them equal.`, link, names(unverified).length),
  ].filter(Boolean);
}

function ofGlobal(report, instance) {
  const { wait, unfinished = [] } = mergerOf(report, instance) ?? {};
  const link = pageOf("instance", instance);
  const ofChange = ({ table, what, is_omitted: isOmitted }) =>
    isOmitted ? finding("bad", `${instance} leaves out the rows of ${table}`, "Its shards have different definitions.", link) : finding("note", `A schema change of ${table} has not reached all shards of ${instance}`, what, link);
  return [wait && wait.since_s >= STALLED_AFTER_S && explained("bad", `The global binlog ${instance} is stalled`, wait, link), ...unfinished.map(ofChange)];
}

/** A copy that cannot finish without an operator. */
function ofCopy({ channel, to, tables }) {
  const named = (test) => tables.filter(test).map((one) => one.table);
  const [waiting, stopped] = [named((one) => one.needs_approval && one.state !== "stopped"), named((one) => one.state === "stopped")];
  const link = pageOf("channel", channel);
  if (waiting.length) return finding("bad", `The copy of ${some(waiting)} to ${to} needs approval`, "The copy would delete many rows.", link, waiting.length);
  return stopped.length > 0 && finding("bad", `Incomplete at ${to}: ${some(stopped)}`, `The copy of channel ${channel} was stopped before it finished. Start it again to complete the tables.`, link, stopped.length);
}

function ofDirection(report, direction, away, copies) {
  const [name, link] = [`${direction.name} to ${direction.to}`, pageOf("channel", direction.name)];
  const state = stateOf(report, direction);
  const waiting = (direction.held ?? []).filter((one) => one.number).flatMap((one) => one.tables);
  const isExplained = direction.waits_for ? troubleOf(report, direction.waits_for) || away.includes(direction.waits_for) : state === "running" && away.includes(direction.from);
  const copy = copies.find((one) => one.channel === direction.name && one.to === direction.to);
  if (waiting.length && ["running", "waiting", "copying"].includes(state)) return finding("bad", `${name} holds changes to ${some(waiting)}`, "The other tables continue to replicate.", link, waiting.length);
  if (isExplained) return null;
  if (state === "stopped") return explained("bad", `${name} is stopped`, direction, link);
  if (state === "paused") return finding("note", `${name} is paused`, `The lag is ${duration(direction.lag_ms)}. Changes wait until you resume the direction.`, link);
  if (state === "starting") return explained("warn", `${name} is starting`, direction, link);
  if (state === "copying") return !(copy && ofCopy(copy)) && explained("warn", `${name} is copying tables`, direction, link);
  if (state === "waiting") return explained("bad", `${name} cannot reach ${direction.waits_for}`, direction, link);
  if (state === "unheard") return finding("warn", `The state of ${name} is unknown`, `Node ${direction.node}, which ran it last, is unreachable.`, link);
  if (direction.reason) return explained("warn", `${name} has a warning`, direction, link);
  return isLate(direction) && finding("warn", `${name} is ${duration(direction.lag_ms)} behind`, null, link);
}

function ofFeed(report, feed, away) {
  const [name, link] = [`Feed ${feed.name}`, pageOf("feed", feed.name)];
  const state = stateOf(report, feed);
  if (away.includes(feed.from) || (state === "running" && troubleOf(report, feed.from))) return [];
  const late = feed.readers.filter(isLate);
  const own = () => {
    if (state === "stopped") return explained("bad", `${name} is stopped`, feed, link);
    if (state === "paused") return finding("note", `${name} is paused`, `Changes for ${feed.to} wait until you resume the feed.`, link);
    if (state === "unheard") return finding("warn", `The state of feed ${feed.name} is unknown`, `No reachable node serves ${feed.from}.`, link);
    if (feed.reason) return explained("warn", `${name} has a warning`, feed, link);
    return isLate(feed) && finding("warn", `${name} to ${feed.to} is ${duration(feed.lag_ms)} behind`, null, link);
  };
  return [own(), late.length > 0 && finding("warn", `${name} has ${many(late.length, "reader")} far behind`, `${late[0].who} at ${late[0].address} is ${duration(late[0].lag_ms)} behind.`, link)];
}

/** One application on one node. A database that is not read is reported as the cause instead. */
function ofApp(report, app) {
  const [name, link] = [`Application ${app.name} at ${app.node}`, pageOf("app", app.name)];
  const broken = Object.keys(app.broken_tables);
  if (!app.ready) return [!troubleOf(report, app.instance) && finding("bad", `${name} is not ready`, sentence(app.reason), link)];
  return [
    broken.length > 0 && finding("bad", `${name} cannot serve ${some(broken)}`, sentence(app.broken_tables[broken[0]]), link, broken.length),
    isLate(app) && finding("warn", `${name} is ${duration(app.lag_ms)} behind`, null, link),
  ];
}

function ofSite(site) {
  if (site.isAway) return [finding("bad", `Site ${site.name} is unreachable`, "None of its nodes responds. Each site keeps working by itself, and they catch up when the network is back.")];
  const ofNode = (node) => {
    const link = pageOf("node", node.id);
    if (!node.alive) return finding("warn", `Node ${node.id} is unreachable`, site.leader && `The other nodes of site ${site.name} take over its work.`, link);
    if (node.reason) return finding("bad", `Node ${node.id} is not working`, node.reason, link);
    const lost = lostBrokers(node)[0];
    if (lost) return finding("bad", `Node ${node.id} cannot use the message broker ${lost.name}`, lost.reason, link);
    return node.drained && finding("note", `Node ${node.id} is drained`, "The node serves no database until you return it to service.", link);
  };
  return [...site.nodes.map(ofNode), site.nodes.length > 0 && !site.leader && finding("bad", `Site ${site.name} has no leader`, "A majority of its nodes must be running and able to reach each other.")];
}
