// Continuous comparison of a channel: when each table was last found equal.

import { ask } from "./api.js";
import { h } from "./dom.js";
import { count, duration, many, moment } from "./format.js";
import { figure, notice, sign } from "./parts.js";

const AGAIN_MS = 2_000;

let tables = [];
let timer;

export function enter(_, redraw) {
  const load = async () => {
    // The page has its own warning for a node that does not respond.
    if (!document.hidden) tables = await ask("/v1/tables").catch(() => tables);
    redraw();
  };
  timer = setInterval(load, AGAIN_MS);
  load();
}

export const leave = () => clearInterval(timer);

const isUnequal = (table) => table.different > 0 || table.problem !== null;

/** `directions` are those of one channel. */
export function view(directions) {
  const { name, verify } = directions.find((one) => one.verify) ?? {};
  const why = directions.find((one) => one.not_compared)?.not_compared;
  if (why) return notice({ weight: "note", text: "The tables of this channel are never compared", more: `Weft would not report a difference, because ${why}.` });
  if (!verify) return null;
  const own = tables.filter((table) => table.channel === name);
  const equal = own.filter((table) => !isUnequal(table));
  return h(
    "article",
    { class: "direction", key: "watched", "aria-label": "Continuous comparison" },
    h("h2", null, "Continuous comparison"),
    verify.problem && notice({ weight: "warn", text: "The comparison is waiting", more: verify.problem }),
    verify.load_needed && notice({ weight: "warn", text: "The comparison is behind schedule", more: `To finish in time, set verify.load = "${verify.load_needed}%".` }),
    h(
      "dl",
      { class: "figures is-wide" },
      figure("all tables last found equal", verify.equal_ms && !verify.tables_unequal ? moment(verify.equal_ms) : "\u2013"),
      figure("rows that differ", count(verify.different)),
      figure("time for one round", duration(verify.round_ms)),
    ),
    equal.length < own.length && h("ul", { class: "tables" }, own.filter(isUnequal).map(line)),
    equal.length > 0 && h("details", null, h("summary", null, `${many(equal.length, "table")} without a difference`), h("ul", { class: "tables" }, equal.map(line))),
  );
}

function line(table) {
  const last = table.equal_ms ? `last equal at ${moment(table.equal_ms)}` : "not found equal yet";
  const shape = isUnequal(table) ? "bad" : table.equal_ms ? "good" : "starting";
  return h(
    "li",
    { key: table.table, class: `is-${shape}` },
    h("strong", null, table.table),
    h("span", { class: "state" }, sign(shape), last),
    h("small", null, many(table.rows, "row")),
    table.different > 0 && h("p", null, `${many(table.different, "row differs", "rows differ")}. To list them, run `, h("code", null, `weft repair ${table.channel} --table ${table.table}`), "."),
    table.problem && h("p", null, table.problem),
  );
}
