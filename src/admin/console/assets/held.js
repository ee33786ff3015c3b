// Tables whose changes are held while the other tables continue, and the operator's two choices for each.

import { ask, may } from "./api.js";
import { Objection, confirm } from "./dialogs.js";
import { h } from "./dom.js";
import { many, moment, sentence, some } from "./format.js";
import { lookNow, route } from "./live.js";
import { stopCode, tag, takes, way } from "./parts.js";

const DETAILS_EVERY_MS = 5_000;
/** The node waits some seconds for a site that does not respond. */
const DETAILS_WITHIN_MS = 10_000;
const PASSED_WITHIN_MS = 300_000;

/** The last response of `/v1/held`, which has the sizes and the waiting statements that the status lacks. */
let details = [];
let nextLoad = 0;

const load = () => ask("/v1/held", { within: DETAILS_WITHIN_MS });

/** The page is redrawn every second, so the result needs no redraw of its own. */
async function refreshDetails() {
  if (performance.now() < nextLoad) return;
  nextLoad = Infinity;
  details = await load().catch(() => details);
  nextLoad = performance.now() + DETAILS_EVERY_MS;
}

const isIn = (direction, group) => group.channel === direction.name && group.to === direction.to;

/** The held tables of these directions, the oldest first. */
export function held(directions) {
  const all = directions.flatMap((direction) => (direction.held ?? []).map((one) => [direction, one]));
  all.sort(([, a], [, b]) => a.since_ms - b.since_ms);
  if (all.length === 0) return false;
  refreshDetails();
  const offersAll = may("operator") && all.some(([, one]) => one.pass);
  return h(
    "section",
    { "aria-labelledby": "held", key: "held" },
    h("h2", { id: "held" }, "Held tables"),
    offersAll && h("p", null, h("button", { type: "button", onclick: () => runAll(directions) }, "Run all")),
    all.map(([direction, one]) => card(direction, one)),
  );
}

function card(direction, one) {
  const tables = one.tables.join(", ");
  const state = one.number ? tag("paused", `hold ${one.number}`) : tag("starting", "no action needed");
  return h(
    "article",
    { class: "direction held", key: `${route(direction)} ${one.since_ms} ${tables}`, "aria-label": `${tables} to ${direction.to}` },
    h("header", null, h("h3", null, some(one.tables)), state),
    h("p", { class: "quiet" }, `${direction.name}: `, way(direction.from, direction.to), ` since ${moment(one.since_ms)}`),
    one.statement && h("code", null, one.statement),
    h("p", null, h("strong", null, "Reason: "), sentence(one.why)),
    stopCode(one.code),
    one.number && h("ul", { class: "ways" }, choices(direction, one).map((choice) => offer(one, choice))),
    listDetails(direction, one),
  );
}

/** The sizes of the held tables, and the statements that wait after the held change. */
function listDetails(direction, one) {
  const { sizes = [], waiting = [], problem } = details.find((group) => isIn(direction, group) && group.since_ms === one.since_ms) ?? {};
  const rows = new Map(sizes.map((size) => [size.table, size.rows]));
  const sized = (table) => h("li", null, table, rows.has(table) && ` (about ${many(rows.get(table), "row")})`);
  const later = waiting.filter(({ scn }) => !one.statement || scn !== one.scn);
  return [
    h("details", null, h("summary", null, `${many(one.tables.length, "held table")} at ${direction.to}`), h("ul", null, one.tables.map(sized))),
    later.length > 0 && [h("p", null, h("strong", null, "Waiting statements:")), later.map(({ scn, statement }) => h("code", { key: scn }, statement))],
    problem && h("p", { class: "refusal" }, sentence(problem)),
  ];
}

/** Shows everything that waits in these directions, and passes exactly that, as `weft held pass --all` does. */
function runAll(directions) {
  const selection = { numbers: [], statements: [] };
  const look = async () => {
    const lines = [];
    for (const group of await load()) {
      if (!directions.some((direction) => isIn(direction, group))) continue;
      const { channel, to } = group;
      if (group.pass) {
        selection.numbers.push(group.number);
        lines.push(`${to}: ${group.statement ?? sentence(group.why)}${group.rows === null ? "" : ` (deletes ${many(group.rows, "row")})`}`);
      }
      for (const { scn, statement } of group.waiting) {
        if (selection.statements.some((one) => one.channel === channel && one.to === to && one.scn === scn)) continue;
        selection.statements.push({ channel, to, scn });
        lines.push(`${to}: ${statement}`);
      }
      if (group.problem) lines.push(h("p", { class: "refusal" }, sentence(group.problem)));
    }
    if (selection.numbers.length + selection.statements.length === 0) throw new Objection("Nothing to run.", "No held change can be run at the moment.");
    return lines;
  };
  const run = async () => {
    const { problems } = await ask("/v1/held/pass", { method: "POST", body: selection, within: PASSED_WITHIN_MS });
    nextLoad = 0;
    await lookNow();
    if (problems.length > 0) throw new Objection("Not everything has run.", problems.map(sentence).join(" "));
  };
  const text = "Each of these changes runs at the named instance, even if it locks a table or deletes rows. Changes that arrive later are not included.";
  confirm({ title: "Run all held changes?", text, verb: "Run all", isGrave: true, look, run });
}

/** The label and the consequence of `weft held pass` and `weft held skip`, as far as each is possible. */
function choices({ to }, { statement, pass, skip, rows, destroys }) {
  const [passLabel, skipLabel] = statement ? [`Run on ${to}`, "Do not run"] : pass ? [`Delete on ${to}`, "Keep the rows"] : [null, "Skip the changes"];
  const deletes = rows === null ? "" : ` This deletes ${many(rows, "row")} at ${to}.`;
  return [
    pass && { verb: "pass", label: passLabel, outcome: `${sentence(pass)}${deletes}`, role: destroys ? "admin" : "operator", isGrave: destroys || !statement },
    skip && { verb: "skip", label: skipLabel, outcome: sentence(skip), role: "operator", isGrave: true },
  ].filter(Boolean);
}

function offer(one, { verb, label, outcome, role, isGrave }) {
  const take = () =>
    confirm({
      title: `${one.tables.join(", ")}: ${label[0].toLowerCase()}${label.slice(1)}?`,
      text: [one.statement, outcome].filter(Boolean),
      verb: label,
      isGrave,
      run: () => ask(`/v1/held/${one.number}/${verb}`, { method: "POST" }).then(lookNow),
    });
  return h("li", { key: verb }, may(role) ? h("button", { type: "button", onclick: take }, label) : h("strong", null, label), h("span", null, outcome, takes(role, "Such actions")));
}
