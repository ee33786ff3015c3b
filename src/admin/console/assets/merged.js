// A merged row: what each side gave, and what was lost.

import { h } from "./dom.js";
import { many } from "./format.js";

const CAUSES = {
  "later-write": "the other site wrote it later",
  check: "the row would have broken a CHECK",
  range: "the sum would have left its range",
};

const shown = (value) => (value === null || value === "" ? h("em", null, value === null ? "NULL" : "empty") : value);

/** `here` is the instance that merged. `cell` shows a column of one side. */
export function merged({ merged: { changes, columns, lost }, incoming, local, source }, here, cell) {
  const of = (side) => (side === "local" ? here : source);
  const head = (text, more) => h("th", { scope: "col", role: "columnheader" }, text, h("small", null, more));
  const given = ({ from, added }) => (added ? `${added.startsWith("-") ? "" : "+"}${added} from ${source}` : `from ${of(from)}`);
  const line = (one) =>
    h(
      "tr",
      { key: one.column, role: "row" },
      h("th", { scope: "row", role: "rowheader" }, one.column),
      cell(local, one.column),
      cell(incoming, one.column),
      h("td", { role: "cell", class: "stands" }, shown(one.value), h("small", null, given(one))),
    );
  const loss = (one) => h("li", null, `${one.column}: `, h("b", null, shown(one.value)), ` of ${of(one.of)}, as ${CAUSES[one.cause] ?? one.cause}`);
  return [
    columns.length > 0 &&
      h(
        "table",
        { role: "table", class: "merged", "aria-label": "What each side gave" },
        h(
          "thead",
          { role: "rowgroup" },
          h(
            "tr",
            { role: "row" },
            h("th", { scope: "col", role: "columnheader" }, h("span", { class: "unseen" }, "Column")),
            head("Was here", here),
            head("Came", changes > 1 ? `${source}, the last of ${many(changes, "change")}` : source),
            head("Merged", "at all sites"),
          ),
        ),
        h("tbody", { role: "rowgroup" }, columns.map(line)),
      ),
    lost.length ? h("div", null, "Lost:", h("ul", { class: "losses", "aria-label": "Lost" }, lost.map(loss))) : h("p", { class: "quiet" }, "Both count. Nothing was lost."),
  ];
}
