// The page of one channel.

import { may } from "./api.js";
import * as copies from "./copies.js";
import { h } from "./dom.js";
import { bytes, count, duration } from "./format.js";
import { dataFindings, directionsOf, isHeard, lagOf, stateOf } from "./health.js";
import { held } from "./held.js";
import { lags, live, rate, route } from "./live.js";
import { badge, empty, figure, heading, notice, sparkline, takes, way } from "./parts.js";
import { instancesOf } from "./switchover.js";
import { rewinder, verbs } from "./verbs.js";
import * as watched from "./watched.js";

export const title = ({ name }) => name;
export const enter = (place, redraw) => [copies, watched].forEach((part) => part.enter(place, redraw));
export const leave = () => [copies, watched].forEach((part) => part.leave());

export function view({ name }) {
  const { report } = live;
  const directions = directionsOf(report, name);
  const known = encodeURIComponent(name);
  if (!directions.length) return empty(`There is no channel ${name}`, "The channel may have been removed from the configuration.");
  return [
    heading(name, h("a", { href: `#/history?channel=${known}` }, "History"), h("a", { href: `#/tables/${known}` }, "Tables"), h("a", { href: `#/conflicts?channel=${known}` }, "Conflicts"), h("a", { href: `#/verify?channel=${known}` }, "Compare the sites"), instancesOf(report, name).length > 0 && h("a", { href: `#/switchover/${known}` }, "Switchover"), h("a", { href: `#/settings/${known}` }, "Settings")),
    takes("operator", "Actions"),
    dataFindings(report, name).map((one) => notice(one)),
    held(directions),
    copies.repairing(name),
    directions.map((one) => card(report, one)),
    watched.view(directions),
  ];
}

function card(report, direction) {
  const state = stateOf(report, direction);
  const isKnown = isHeard(report, direction);
  const speed = isKnown ? rate(direction) : null;
  return h(
    "article",
    { class: "direction", key: route(direction), "aria-label": `${direction.from} to ${direction.to}` },
    h("header", null, h("h2", null, way(direction.from, direction.to)), badge(state)),
    state === "stopped" && notice({ weight: "bad", text: "This direction is stopped", more: direction.reason, code: direction.code }, h("p", { class: "quiet" }, "Weft retries every few seconds, and continues by itself when the cause is fixed.")),
    ["running", "starting"].includes(state) && direction.reason && !direction.held && notice({ weight: "warn", text: state === "starting" ? "This direction is starting" : "Warning", more: direction.reason, code: direction.code }),
    state === "waiting" && notice({ weight: "warn", text: `Waiting for ${direction.waits_for}`, more: direction.reason, code: direction.code, link: `#/instance/${encodeURIComponent(direction.waits_for)}` }),
    state === "unheard" && notice({ weight: "warn", text: `Node ${direction.node} is unreachable`, more: "The counters below are the last ones that it reported." }),
    copies.progress(direction),
    h("figure", null, sparkline(lags(direction), { width: 600, height: 64 }), h("figcaption", null, h("small", null, "Lag in the last two minutes"))),
    h(
      "dl",
      { class: "figures" },
      figure("lag", duration(lagOf(report, direction))),
      figure("rows per second", speed === null ? "\u2013" : count(speed)),
      figure("backlog", isKnown && typeof direction.lag_bytes === "number" ? direction.lag_bytes === null ? "unknown" : bytes(direction.lag_bytes) : "unknown"),
      figure("rows applied", count(direction.rows_applied)),
      figure("rows skipped", count(direction.rows_skipped)),
      figure("conflicts in 24 h", direction.conflicts_24h === undefined ? "\u2013" : count(direction.conflicts_24h)),
      figure("applied by", direction.node),
    ),
    h("details", null, h("summary", null, "Position"), h("dl", { class: "positions" }, positions(report, direction))),
    may("operator") && isKnown && [rewinder(report, direction), h("div", { class: "buttons" }, verbs(direction), copies.button(direction))],
  );
}

function positions(report, direction) {
  const source = report.sources.find((one) => one.instance === direction.from && one.role === "master");
  return [
    figure("applied up to SCN", direction.watermark ?? "not known yet"),
    source && figure("newest SCN of the source", source.scn ?? "none yet"),
    source?.gtid && figure("last GTID read", source.gtid),
    source?.file && figure("binlog position read", source.file),
  ];
}
