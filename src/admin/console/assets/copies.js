// The copies into a direction: how far they are, to begin one, to stop it. And how far this node's repair is.

import { ask } from "./api.js";
import { confirm } from "./dialogs.js";
import { h } from "./dom.js";
import { count, duration, many } from "./format.js";
import { figure, sign } from "./parts.js";

const AGAIN_MS = 1_000;
/** Each table is looked at, at both ends. */
const PLANNED_WITHIN_MS = 300_000;
const LISTED_MAX = 20;
/** In the order in which tables are listed. */
const SHAPES = { copying: "copying", comparing: "copying", waiting: "starting", stopped: "paused", done: "good" };

let copies = [];
let repairs = [];
let timer;

export function enter(_, redraw) {
  let isAsking = false;
  const load = async () => {
    if (isAsking || document.hidden) return;
    isAsking = true;
    // That the node does not answer, the page says by itself.
    copies = await ask("/v1/copies").catch(() => copies);
    repairs = await ask("/v1/repairs").catch(() => repairs);
    isAsking = false;
    redraw();
  };
  timer = setInterval(load, AGAIN_MS);
  load();
}

export const leave = () => clearInterval(timer);

const copyOf = ({ name, to }) => copies.find((one) => one.channel === name && one.to === to && one.tables.length);

export function progress(direction) {
  const copy = copyOf(direction);
  if (!copy) return null;
  const done = `${count(copy.tables.filter((table) => table.state === "done").length)} of ${count(copy.tables.length)}`;
  if (copy.ended) return h("details", null, h("summary", null, `Tables copied: ${done}`), tables(copy));
  const problem = copy.problem && h("p", { class: "refusal" }, copy.problem);
  return h("section", { "aria-label": `Copy to ${copy.to}` }, pace(copy, figure("tables done", done)), problem, tables(copy));
}

export function repairing(channel) {
  const run = repairs.find(({ state, order }) => state === "running" && order.channel === channel);
  if (!run) return null;
  const sum = (of) => run.tables.reduce((all, table) => all + of(table), 0);
  const rows_left = sum((table) => (table.done ? 0 : Math.max(0, table.rows_expected - table.rows)));
  const mended = figure("keys repaired", `${count(sum((table) => table.repaired))} of ${count(sum((table) => table.different))}`);
  return h("article", { class: "direction", key: "repair", "aria-label": "Repair" }, h("h2", null, "A repair runs"), pace({ ...run, rows: sum((table) => table.rows), rows_left }, mended));
}

function pace({ rows, rows_left, rows_per_second, seconds_left }, first) {
  const left = figure("time left", seconds_left === null ? "\u2013" : duration(1_000 * seconds_left));
  return [
    h("progress", { max: Math.max(1, rows + rows_left), value: rows, "aria-label": "rows done" }),
    h("dl", { class: "figures" }, first, figure("rows done", count(rows)), figure("done a second", count(rows_per_second)), left),
  ];
}

function tables(copy) {
  const rank = (table) => (table.problem ? -1 : Object.keys(SHAPES).indexOf(table.state));
  const listed = [...copy.tables].sort((a, b) => rank(a) - rank(b)).slice(0, LISTED_MAX);
  const more = copy.tables.length - listed.length;
  return [h("ul", { class: "tables" }, listed.map(line)), more > 0 && h("p", { class: "quiet" }, `and ${many(more, "more table")}`)];
}

function line(table) {
  const shape = table.problem ? "warn" : SHAPES[table.state];
  return h(
    "li",
    { key: table.table, class: `is-${shape}` },
    h("strong", null, table.table),
    h("span", { class: "state" }, sign(shape), table.state),
    h("small", null, many(table.rows_compared || table.rows_copied, "row")),
    table.problem && h("p", null, table.problem),
    table.rows_repaired > 0 && h("p", { class: "quiet" }, `${many(table.rows_repaired, "row")} repaired`),
  );
}

export function button(direction) {
  const [word, act] = copyOf(direction)?.ended === false ? ["Stop the copy", stop] : ["Copy tables", start];
  return h("button", { type: "button", key: word, onclick: () => act(direction) }, word);
}

function start({ name, from, to }) {
  const order = (dry_run) => ask("/v1/copies", { method: "POST", body: { channel: name, to, dry_run }, within: PLANNED_WITHIN_MS });
  confirm({
    title: `Copy the tables of ${name} to ${to}?`,
    text: `Applications go on writing. Rows that are replaced are kept among the conflicts of ${from}.`,
    verb: "Copy them",
    isGrave: true,
    look: async () => (await order(true)).map((one) => (one.refused ? `${one.table} is refused: ${one.refused}` : `${one.table} will be ${one.what}`)),
    run: () => order(false),
  });
}

function stop({ name, to }) {
  confirm({
    title: `Stop the copy to ${to}?`,
    text: "What has arrived stays, and changes go on. The tables may differ until they are copied again.",
    verb: "Stop it",
    run: () => ask(`/v1/copies?${new URLSearchParams({ channel: name, to })}`, { method: "DELETE" }),
  });
}
