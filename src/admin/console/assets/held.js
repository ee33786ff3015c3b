// Tables that wait while the others go on: at what, why, and both ways out.

import { ask, may } from "./api.js";
import { confirm } from "./dialogs.js";
import { h } from "./dom.js";
import { many, moment } from "./format.js";
import { lookNow, route } from "./live.js";
import { tag, takes, way } from "./parts.js";

/** Of these directions, the oldest first. */
export function held(directions) {
  const all = directions.flatMap((direction) => (direction.held ?? []).map((one) => [direction, one]));
  all.sort(([, a], [, b]) => a.since_ms - b.since_ms);
  return all.length > 0 && h("section", { "aria-labelledby": "held", key: "held" }, h("h2", { id: "held" }, "Held"), all.map(([direction, one]) => card(direction, one)));
}

function card(direction, one) {
  const tables = one.tables.join(", ");
  const state = one.number ? tag("paused", `held as ${one.number}`) : tag("starting", "needs nobody");
  return h(
    "article",
    { class: "direction held", key: `${route(direction)} ${one.since_ms} ${tables}`, "aria-label": `${tables} into ${direction.to}` },
    h("header", null, h("h3", null, tables), state),
    h("p", { class: "quiet" }, `${direction.name}: `, way(direction.from, direction.to), ` since ${moment(one.since_ms)}`),
    one.statement && h("code", null, one.statement),
    h("p", null, h("strong", null, "Why: "), one.why, loss(direction, one) && `. ${loss(direction, one)}`),
    one.number && h("ul", { class: "ways" }, wayOut(direction, one, "Pass", one.pass), wayOut(direction, one, "Skip", one.skip)),
  );
}

const loss = ({ to }, { rows }) => rows !== null && `It takes ${many(rows, "row")} away at ${to}.`;

function wayOut(direction, one, verb, outcome) {
  if (!outcome) return null;
  const isGrave = verb === "Pass" && one.destroys;
  const role = isGrave ? "admin" : "operator";
  const take = () =>
    confirm({
      title: `${verb} what holds ${one.tables.join(", ")}?`,
      text: [one.statement, `${verb} ${outcome}.`, isGrave && loss(direction, one)].filter(Boolean),
      verb,
      isGrave,
      run: () => ask(`/v1/held/${one.number}/${verb.toLowerCase()}`, { method: "POST" }).then(lookNow),
    });
  return h("li", { key: verb }, may(role) ? h("button", { type: "button", onclick: take }, verb) : h("strong", null, verb), h("span", null, outcome, takes(role, "Such commands")));
}
