// Elements that several pages share.

import { may, session } from "./api.js";
import { h } from "./dom.js";
import { duration } from "./format.js";

const SHAPES = {
  running: "M3 8.5l3.2 3.2L13 5",
  copying: "M8 2v9m-4-4l4 4 4-4M3 14h10",
  starting: "M8 2.5a5.5 5.5 0 1 1-5.5 5.5",
  waiting: "M8 2.5a5.5 5.5 0 1 0 0 11a5.5 5.5 0 0 0 0-11M8 5v3l2 1.5",
  paused: "M5.5 3v10M10.5 3v10",
  stopped: "M4 4l8 8m0-8l-8 8",
  unheard: "M5.5 6a2.5 2.5 0 1 1 3.6 2.2C8.4 8.6 8 9 8 10m0 2.8v.2",
  bad: "M8 3v6m0 3.5v.1",
  warn: "M8 3v6m0 3.5v.1",
  note: "M8 7v6m0-9.5v.1",
  good: "M3 8.5l3.2 3.2L13 5",
};

/** An icon. It is always shown together with text. */
export const sign = (name) =>
  h("svg", { class: "sign", viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: SHAPES[name] }));

const WORDS = { unheard: "unknown" };

/** A badge with an icon and a word. */
export const tag = (shape, word) => h("span", { class: `badge is-${shape}` }, sign(shape), word);

/** The state of a direction. */
export const badge = (state) => tag(state, WORDS[state] ?? state);

/** Explains why the current user sees no buttons. */
export const takes = (role, what) => session.isKnown && !may(role) && h("p", { class: "quiet" }, `${what} require the role ${role}. Your token has the role ${session.role}.`);

/** The code of a stop or a hold, and the page of the manual that explains it. */
export const stopCode = (code) => code && h("p", { class: "quiet" }, "Code ", h("code", null, code), ". See docs/troubleshooting/stop-codes.md in the manual.");

/**
 * A box with a heading and an explanation, such as a finding of `health.js`.
 * @param {{ weight: string, text: string, more?: string, code?: string, link?: string }} finding
 * @param {...unknown} rest
 */
export const notice = ({ weight, text, more, code, link }, ...rest) =>
  h(
    "div",
    { class: `notice is-${weight}` },
    sign(weight),
    h("div", null, h("strong", null, link ? h("a", { href: link }, text) : text), more && h("p", null, more), stopCode(code), rest),
  );

/** From one instance to another. */
export const way = (from, to) =>
  h("span", { class: "way" }, h("span", null, from), h("span", { class: "arrow", "aria-label": "to" }, "\u2192"), h("span", null, to));

/** A chart of recent lag. The scale is at least one second, so that small values look small. */
export function sparkline(lags, { width = 120, height = 28 } = {}) {
  const known = lags.filter((lag) => lag !== null);
  const top = Math.max(1_000, ...known);
  const step = width / 119;
  const points = lags.map((lag, at) => [width - (lags.length - 1 - at) * step, height - 1.5 - ((lag ?? 0) / top) * (height - 3)]);
  const line = points.map(([x, y], at) => `${at ? "L" : "M"}${x.toFixed(1)} ${y.toFixed(1)}`).join("");
  const area = points.length > 1 ? `${line}L${width} ${height}L${points[0][0].toFixed(1)} ${height}Z` : "";
  const label = known.length ? `Lag in the last two minutes: at most ${duration(Math.max(...known))}` : "The lag is not known yet";
  return h(
    "svg",
    { class: "spark", viewBox: `0 0 ${width} ${height}`, preserveAspectRatio: "none", role: "img", "aria-label": label },
    h("path", { class: "area", d: area }),
    h("path", { class: "line", d: line }),
  );
}

/** A value with its label. */
export const figure = (name, value, properties = {}) =>
  h("div", { ...properties, class: "figure" }, h("dt", null, name), h("dd", null, value));

/** The title and introduction of a page. */
export const heading = (name, ...text) => h("div", { class: "heading" }, h("h1", null, name), text.length > 0 && h("p", null, text));

export const empty = (title, text) => h("div", { class: "empty" }, h("strong", null, title), h("p", null, text));

/** A column's value. Text with white space at either end is quoted, because that would be invisible. */
export function columnValue(value) {
  if (value === null || value === "") return h("em", null, value === null ? "NULL" : "empty");
  return value === value.trim() ? value : [h("code", null, JSON.stringify(value)), " ", h("em", null, "with white space")];
}
