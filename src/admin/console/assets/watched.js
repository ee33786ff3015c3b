// A channel that is compared all the time: when each of its tables was last found equal.

import { ask } from "./api.js";
import { h } from "./dom.js";
import { count, duration, many, moment } from "./format.js";
import { figure, notice, sign } from "./parts.js";

const AGAIN_MS = 2_000;

let tables = [];
let timer;

export function enter(_, redraw) {
  const load = async () => {
    // That the node does not answer, the page says by itself.
    if (!document.hidden) tables = await ask("/v1/tables").catch(() => tables);
    redraw();
  };
  timer = setInterval(load, AGAIN_MS);
  load();
}

export const leave = () => clearInterval(timer);

const isUnequal = (table) => table.different > 0 || table.problem !== null;

/** `directions`: those of one channel. */
export function view(directions) {
  const { name, verify } = directions.find((one) => one.verify) ?? {};
  if (!verify) return null;
  const own = tables.filter((table) => table.channel === name);
  const equal = own.filter((table) => !isUnequal(table));
  return h(
    "article",
    { class: "direction", key: "watched", "aria-label": "Compared all the time" },
    h("h2", null, "Compared all the time"),
    verify.problem && notice({ weight: "warn", text: "Comparing waits", more: verify.problem }),
    verify.load_needed && notice({ weight: "warn", text: "A round takes too long", more: `It would be in time with load = "${verify.load_needed}%".` }),
    h(
      "dl",
      { class: "figures is-wide" },
      figure("all tables found equal since", verify.equal_ms && !verify.tables_unequal ? moment(verify.equal_ms) : "\u2013"),
      figure("keys that differ", count(verify.different)),
      figure("a round takes", duration(verify.round_ms)),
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
    table.different > 0 && h("p", null, `${many(table.different, "key differs", "keys differ")}: `, h("code", null, `weft repair ${table.channel} --table ${table.table}`), " lists them."),
    table.problem && h("p", null, table.problem),
  );
}
