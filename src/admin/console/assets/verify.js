// Compares both sides of a channel, and names what differs.

import { ask, may } from "./api.js";
import { confirm } from "./dialogs.js";
import { h } from "./dom.js";
import { count, duration, many, moment } from "./format.js";
import { live } from "./live.js";
import { empty, heading, sign, tag } from "./parts.js";
import { keyText, repair } from "./repair.js";

const AGAIN_MS = 1_000;

const STATES = {
  running: ["starting", "comparing"],
  identical: ["good", "identical"],
  different: ["bad", "different"],
  incomplete: ["warn", "not all compared"],
  stopped: ["paused", "stopped"],
};

let runs = null;
let trouble = null;
let chosen = null;
/** Keys of runs that were repaired from this page. */
const repaired = new Set();
let timer;
let redraw;

export const title = () => "Verify";

export function enter(about, changed) {
  [chosen, redraw] = [about.channel ?? null, changed];
  timer = setInterval(() => document.hidden || load(), AGAIN_MS);
  return load();
}

export const leave = () => clearInterval(timer);

async function load() {
  try {
    [runs, trouble] = [await ask("/v1/verify"), null];
  } catch (error) {
    trouble = error.message;
  }
  redraw();
}

export function view() {
  const isBusy = runs?.some((run) => run.state === "running");
  return [
    heading("Verify", "Compares every row of a channel on both sides while they go on taking writes. What is on its way counts as equal once it has arrived."),
    may("operator") && !isBusy && starter(),
    trouble && h("p", { class: "refusal", role: "alert" }, trouble),
    runs && !runs.length && empty("Nothing was compared yet", `Node ${live.report.node} keeps its last runs here until it is started again.`),
    (runs ?? []).map(card),
  ];
}

function starter() {
  const names = [...new Set(live.report.channels.map((one) => one.name))].sort();
  if (!names.length) return null;
  const start = async (event) => {
    event.preventDefault();
    try {
      await ask("/v1/verify", { method: "POST", body: { channel: event.currentTarget.elements.channel.value } });
      await load();
    } catch (error) {
      trouble = error.message;
      redraw();
    }
  };
  return h(
    "form",
    { class: "filters is-short", onsubmit: start, "aria-label": "Compare a channel" },
    h("label", null, "Channel", h("select", { name: "channel", value: names.includes(chosen) ? chosen : names[0] }, names.map((name) => h("option", { value: name }, name)))),
    h("button", { class: "main" }, "Compare now"),
  );
}

function card(run) {
  const [shape, word] = STATES[run.state];
  const tables = run.pairs.flatMap((pair) => pair.tables);
  const rows = tables.reduce((sum, table) => sum + table.rows, 0);
  const done = tables.filter((table) => table.state === "done").length;
  const took = (run.ended_ms ?? Date.now()) - run.started_ms;
  return h(
    "article",
    { class: "card run", key: run.id },
    h("header", null, h("h2", null, run.channel), tag(shape, word), h("small", null, `${moment(run.started_ms)} \u00b7 ${duration(Math.max(0, took))}`)),
    run.state === "running" && h("progress", { max: Math.max(1, tables.length), value: done, "aria-label": "tables compared" }),
    h("p", null, `${count(done)} of ${many(tables.length, "table")}, ${many(rows, "row")}`),
    run.problem && h("p", { class: "refusal" }, run.problem),
    run.pairs.map((pair) => h("section", { key: `${pair.left} ${pair.right}` }, run.pairs.length > 1 && h("h3", null, `${pair.left} and ${pair.right}`), h("ul", { class: "tables" }, pair.tables.map((table) => line(run, table))))),
    run.state === "running" && may("operator") && h("div", { class: "buttons" }, h("button", { type: "button", onclick: () => stop(run) }, "Stop")),
  );
}

function line(run, table) {
  const found = table.different + table.shape.length;
  const shape = found ? "bad" : table.problems.length ? "warn" : table.state === "done" ? "good" : "starting";
  const word = found ? `${many(found, "difference")}` : table.problems.length ? "not all compared" : { waiting: "waiting", running: "comparing", done: "identical" }[table.state];
  const more = [...table.shape, ...table.problems];
  return h(
    "li",
    { key: table.table, class: `is-${shape}` },
    h("strong", null, table.table),
    h("span", { class: "state" }, table.state === "waiting" ? null : sign(shape), word),
    h("small", null, table.state === "waiting" ? "" : many(table.rows, "row")),
    more.map((text) => h("p", null, text)),
    table.keys.length > 0 && h("ul", { class: "keys" }, table.keys.map((one) => key(run, table.table, one))),
    table.different > table.keys.length && h("p", { class: "quiet" }, `and ${many(table.different - table.keys.length, "more key", "more keys")}`),
  );
}

function key({ started_ms: started, channel }, table, one) {
  const id = JSON.stringify([started, table, one.key]);
  const sources = live.report.channels.filter((way) => way.name === channel).map((way) => way.from);
  const done = () => {
    repaired.add(id);
    redraw();
  };
  const button = (right) => h("button", { type: "button", onclick: () => repair({ channel, table, key: one.key, right }, done) }, `${right} is right`);
  return h(
    "li",
    null,
    h("code", null, keyText(one.key)),
    h("span", null, one.missing_at ? `is missing at ${one.missing_at}` : `differs in ${one.columns.join(", ")}`),
    h("span", { class: "remedy" }, repaired.has(id) ? tag("good", "repaired") : may("operator") && sources.sort().map(button)),
  );
}

const stop = (run) =>
  confirm({
    title: `Stop comparing ${run.channel}?`,
    text: "What was found so far stays here. Nothing is changed at either side.",
    verb: "Stop it",
    run: async () => {
      await ask(`/v1/verify/${run.id}`, { method: "DELETE" });
      await load();
    },
  });
