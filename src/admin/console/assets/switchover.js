// Moves all writes from one instance of a two-way channel to the other, and follows or aborts that switchover.

import { ask, may } from "./api.js";
import { keepAsking } from "./asking.js";
import { confirm } from "./dialogs.js";
import { h } from "./dom.js";
import { count, duration, moment, sentence } from "./format.js";
import { directionsOf } from "./health.js";
import { live } from "./live.js";
import { empty, figure, heading, notice, tag, takes, way } from "./parts.js";

/**
 * The JSON of the routes, as far as this page uses it.
 * @typedef {"preparing" | "closing" | "opening" | "done" | "aborting" | "aborted"} Phase
 * @typedef {{ instance: string, channel: string, scn: string | null, time_ms: number | null }} Unproven
 * @typedef {{ id: number, from: string, to: string, force: boolean, phase: Phase, started_ms: number, deadline_ms: number, writes_closed_ms: number | null, old_site_fenced: boolean, at_risk: Unproven[], problem: string | null }} Switchover
 * @typedef {{ writes: keyof typeof WRITES, bypassed_at: string | null, waits_for: string | null, switchover: Switchover | null }} Writes
 * @typedef {{ channel: string, from: string, to: string, timeout?: string, whole_server: boolean, force: boolean }} Order
 */

/** @typedef {HTMLFormElement & { elements: { timeout: HTMLInputElement, whole_server: HTMLInputElement, force?: HTMLInputElement } }} StartForm */

const AGAIN_MS = 500;
/** A node that does not respond is given up on after five seconds, and the reason should reach the page. */
const ANSWER_MAX_MS = 15_000;
/** The checks inspect the tables and privileges of both servers. */
const CHECKED_WITHIN_MS = 90_000;

const WRITES = {
  open: ["running", "accepts writes", "Applications can write to it."],
  fenced: ["paused", "fenced", "It is read-only for applications, and keeps receiving changes."],
  "read-only": ["stopped", "read-only", "It was made read-only outside of Weft, so it receives no changes."],
};
/** @type {Record<Phase, [string, (switchover: Switchover) => string]>} */
const PHASES = {
  preparing: ["starting", ({ from, to }) => `${to} is catching up, while ${from} still accepts writes.`],
  closing: ["waiting", ({ from, to }) => `Weft is making ${from} read-only, and proving that ${to} has everything.`],
  opening: ["waiting", ({ to }) => `Weft is making ${to} writable. The switchover can no longer be aborted.`],
  done: ["good", ({ from, to, at_risk }) => (at_risk.length ? `The writes were moved to ${to} without proof.` : `The writes were moved to ${to}, which had everything that ${from} had committed.`)],
  aborting: ["waiting", ({ from }) => `Weft is making ${from} writable again.`],
  aborted: ["stopped", ({ from }) => `The writes stayed at ${from}.`],
};

/**
 * The repeated request for each instance. They are separate, so that a dead site does not delay the other.
 * @type {Map<string, import("./asking.js").Asked<Writes>>}
 */
let asked = new Map();
/** @type {() => void} */
let redraw;

/** @param {{ name: string }} place */
export const title = ({ name }) => `Switchover of ${name}`;

/**
 * @param {unknown} _
 * @param {() => void} changed
 */
export function enter(_, changed) {
  [asked, redraw] = [new Map(), changed];
}

export const leave = () => asked.forEach((one) => one.stop());

/** @param {string} instance */
const place = (instance) => `/v1/instances/${encodeURIComponent(instance)}/switchover`;
/** @param {Switchover} switchover */
const isFinished = ({ phase }) => phase === "done" || phase === "aborted";

/**
 * The instances are known only once the status has arrived.
 * @param {string} instance
 * @returns {import("./asking.js").Asked<Writes>}
 */
function reportOf(instance) {
  const report = asked.get(instance) ?? keepAsking(() => ask(place(instance), { within: ANSWER_MAX_MS }), AGAIN_MS, redraw);
  asked.set(instance, report);
  return report;
}

/**
 * Both instances of a two-way channel; none for any other.
 * @param {unknown} report
 * @param {string} channel
 */
export function instancesOf(report, channel) {
  /** @type {{ from: string }[]} */
  const directions = directionsOf(report, channel);
  return directions.length === 2 ? directions.map((one) => one.from).sort() : [];
}

/** @param {{ name: string }} place */
export function view({ name }) {
  const instances = instancesOf(live.report, name);
  if (!instances.length) return empty(`There is no two-way channel ${name}`, "A switchover needs a channel that replicates in both directions, and a node that has reported each direction.");
  const known = instances.map((instance) => reportOf(instance).answer).flatMap((one) => (one?.switchover ? [{ switchover: one.switchover, waits_for: one.waits_for }] : []));
  const running = known.filter((one) => !isFinished(one.switchover));
  const shown = running.length ? running : known.sort((a, b) => b.switchover.id - a.switchover.id).slice(0, 1);
  return [
    heading(`Switchover of ${name}`, h("a", { href: `#/channel/${encodeURIComponent(name)}` }, "Back to the channel"), "A switchover moves all writes to one instance without losing any. You must point the applications at it yourself."),
    h("div", { class: "sites" }, instances.map(card)),
    shown.map(progress),
    takes("operator", "Switchovers") || (may("operator") && starter(name, instances)),
  ];
}

/** @param {string} instance */
function card(instance) {
  const { answer, trouble } = reportOf(instance);
  const [shape, word, meaning] = (!trouble && answer && WRITES[answer.writes]) || ["unheard", "unknown", trouble ? sentence(trouble.message) : "Loading\u2026"];
  return h(
    "article",
    { class: "card", key: instance, "aria-label": instance },
    h("header", null, h("h2", null, instance), tag(shape, word)),
    h("p", { class: "quiet" }, meaning),
    !trouble && answer?.bypassed_at && notice({ weight: "bad", text: "An account has written despite the fence", more: `Its last commit has the SCN ${answer.bypassed_at}. Remove the privileges that let application accounts bypass read_only.` }),
  );
}

/** @type {(to: string) => (source: Unproven) => string} */
const risk = (to) => ({ instance, channel, scn, time_ms }) =>
  `${to} may lack what ${instance} committed in channel ${channel}${time_ms ? ` after ${moment(time_ms)}` : ""}${scn ? ` (after SCN ${scn})` : ""}.`;

/** @param {{ switchover: Switchover, waits_for: string | null }} report */
function progress({ switchover, waits_for }) {
  const { id, from, to, phase, force, started_ms, deadline_ms, writes_closed_ms: closed, old_site_fenced, at_risk, problem } = switchover;
  const [shape, meaning] = PHASES[phase];
  const canAbort = phase === "preparing" || phase === "closing";
  return h(
    "section",
    { class: "card", key: id, "aria-label": isFinished(switchover) ? "Last switchover" : "Running switchover" },
    h("header", null, h("h2", null, way(from, to)), tag(at_risk.length ? "warn" : shape, phase)),
    h("p", { "aria-live": "polite" }, meaning(switchover)),
    waits_for && !isFinished(switchover) && notice({ weight: "warn", text: "The switchover is waiting", more: sentence(waits_for) }),
    problem && notice({ weight: "warn", text: phase.startsWith("abort") ? "Why it was aborted" : "Why there is no proof", more: sentence(problem) }),
    at_risk.length > 0 && notice({ weight: "bad", text: "Changes are at risk", more: at_risk.map(risk(to)).join("\n") }),
    phase === "done" && !old_site_fenced && notice({ weight: "bad", text: `${from} is not fenced`, more: "Keep the applications away from it. Weft fences it as soon as it can be reached." }),
    h(
      "dl",
      { class: "figures is-wide" },
      figure("started", moment(started_ms)),
      canAbort && figure(force ? "is forced at" : "times out at", moment(deadline_ms)),
      closed !== null && figure("writes were closed for", closed < 10_000 ? `${count(closed)} ms` : duration(closed)),
    ),
    canAbort && may("operator") && h("div", { class: "buttons" }, h("button", { type: "button", onclick: () => abort(switchover) }, "Abort the switchover")),
  );
}

/**
 * @param {string} channel
 * @param {string[]} instances
 */
function starter(channel, instances) {
  /** @param {string} instance */
  const other = (instance) => instances[1 - instances.indexOf(instance)];
  /** @param {string} instance */
  const isFenced = (instance) => !reportOf(instance).trouble && reportOf(instance).answer?.writes === "fenced";
  /** @param {SubmitEvent & { currentTarget: StartForm, submitter: HTMLButtonElement }} event */
  const submit = (event) => {
    event.preventDefault();
    const { timeout, whole_server, force } = event.currentTarget.elements;
    const to = event.submitter.value;
    start({ channel, from: other(to), to, timeout: timeout.value.trim() || undefined, whole_server: whole_server.checked, force: force?.checked ?? false });
  };
  /**
   * @param {string} name
   * @param {string} word
   * @param {string} line
   */
  const tick = (name, word, line) => h("label", { class: "tick is-explained" }, h("input", { type: "checkbox", name }), h("strong", null, word), h("small", null, line));
  /** @param {string} to */
  const button = (to) => h("button", { key: to, value: to }, `Move all writes to ${to}`);
  return h(
    "form",
    { class: "card", key: "start", "aria-label": "Start a switchover", onsubmit: submit },
    h("h2", null, "Start a switchover"),
    h("label", null, "Timeout, such as 2m (empty for 30s, or 5s if forced)", h("input", { name: "timeout", autocomplete: "off", spellcheck: "false" })),
    tick("whole_server", "Close the whole server", "Accept that the old server also refuses writes to tables that are not replicated both ways."),
    may("admin") && tick("force", "Force it", "Only if the old site is lost: after the timeout, open the new instance without proof that it has everything."),
    h("div", { class: "buttons" }, instances.filter((to) => !isFenced(other(to))).map(button)),
  );
}

/** @param {Order} order */
function start(order) {
  const { from, to, force } = order;
  /**
   * @param {boolean} dry_run
   * @returns {Promise<Switchover>}
   */
  const send = (dry_run) => ask("/v1/switchovers", { method: "POST", body: { ...order, dry_run }, within: CHECKED_WITHIN_MS });
  confirm({
    title: `${force ? "Force" : "Move"} all writes from ${from} to ${to}?`,
    text: force
      ? `After the timeout, ${to} accepts writes even if it lacks changes of ${from}. If ${from} cannot be reached, it may keep accepting writes too.`
      : `Applications get error 1290 at ${from} from then on. ${to} accepts their writes once it has everything. If that takes too long, ${from} is opened again.`,
    verb: force ? "Force the switchover" : "Switch over",
    isGrave: true,
    look: async () => {
      const { at_risk } = await send(true);
      return at_risk.length ? at_risk.map(risk(to)) : ["All checks have passed."];
    },
    run: () => send(false),
  });
}

/** @param {Switchover} switchover */
function abort({ from, to }) {
  confirm({
    title: `Abort the switchover to ${to}?`,
    text: `The writes stay at ${from}. If it has been made read-only already, it is opened again.`,
    verb: "Abort",
    run: () => ask(`${place(to)}/abort`, { method: "POST" }),
  });
}
