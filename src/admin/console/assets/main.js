// Routes between pages, and draws the header.

import { forgetToken, session } from "./api.js";
import * as app from "./app.js";
import * as audit from "./audit.js";
import * as channel from "./channel.js";
import * as configuration from "./configuration.js";
import * as conflicts from "./conflicts.js";
import { draw, h } from "./dom.js";
import * as feed from "./feed.js";
import { duration } from "./format.js";
import * as history from "./history.js";
import * as homes from "./homes.js";
import * as instance from "./instance.js";
import { age, follow, isOld, live, lookNow } from "./live.js";
import * as node from "./node.js";
import * as overview from "./overview.js";
import { sign } from "./parts.js";
import * as settings from "./settings.js";
import * as switchover from "./switchover.js";
import * as tables from "./tables.js";
import * as verify from "./verify.js";

const PAGES = { "": overview, app, channel, feed, settings, configuration, node, instance, conflicts, verify, audit, history, tables, homes, switchover };
/** The pages in the header. All others count as part of the overview. */
const MAIN = ["", "history", "conflicts", "verify", "audit"];
const parts = Object.fromEntries(["top", "alarm", "main"].map((id) => [id, document.getElementById(id)]));
let shown = null;
let hasAudit = false;

/** A name that is not valid percent-encoding is used as it was typed. */
function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** Reads the page and its parameters from a location such as `#/channel/orders` or `#/conflicts?channel=orders`. */
function place() {
  const [path, query] = location.hash.replace(/^#\/?/, "").split("?");
  const [page, name] = path.split("/").map(decoded);
  return { page: Object.hasOwn(PAGES, page) ? page : "", about: { name, ...Object.fromEntries(new URLSearchParams(query)) } };
}

function go() {
  const now = place();
  if (shown) PAGES[shown.page].leave?.();
  const isOther = shown !== null;
  shown = now;
  PAGES[now.page].enter?.(now.about, redraw);
  draw(parts.main, []);
  redraw();
  if (isOther) {
    scrollTo(0, 0);
    parts.main.focus({ preventScroll: true });
  }
}

function redraw() {
  const page = PAGES[shown.page];
  document.title = `${page.title(shown.about)} \u00b7 ${live.report?.cluster ?? "Weft"}`;
  draw(parts.top, top());
  draw(parts.alarm, alarm());
  if (live.report) draw(parts.main, [page.view(shown.about)]);
  else draw(parts.main, [h("p", { class: "waiting" }, live.failure ? "The status could not be loaded." : "Loading the status\u2026")]);
  parts.main.classList.toggle("is-old", isOld());
}

function top() {
  const link = (page, name) =>
    h("a", { href: `#/${page}`, "aria-current": (MAIN.includes(shown.page) ? shown.page : "") === page ? "page" : null }, name);
  return [
    h("a", { class: "brand", href: "#/" }, h("img", { src: "/console/icon.svg", alt: "", width: 24, height: 24 }), live.report?.cluster ?? "Weft"),
    h("nav", { "aria-label": "Pages" }, link("", "Overview"), link("history", "History"), link("conflicts", "Conflicts"), link("verify", "Compare"), hasAudit && link("audit", "Audit")),
    h(
      "div",
      { class: "about" },
      session.credentials && h("span", null, `${session.name ?? "you"} \u00b7 ${session.role}`, h("button", { type: "button", class: "plain", onclick: forgetToken }, "Sign out")),
      live.report && h("span", { class: isOld() ? "pulse is-old" : "pulse" }, isOld() ? `${duration(age())} old` : "live"),
    ),
  ];
}

/** Warns that the status on the page is out of date. */
function alarm() {
  if (!live.failure || (live.report && !isOld())) return [];
  const node = live.report ? `Node ${live.report.node}` : "The node";
  const why = live.failure.status ? live.failure.message : `${node} does not respond.`;
  const old = live.report && ` This page shows the status of ${duration(age())} ago.`;
  return [
    h(
      "div",
      { class: "alarm" },
      sign("warn"),
      h("p", null, h("strong", null, why), old, live.report?.nodes.length > 1 && " You can open the console of another node at its admin address."),
      h("button", { type: "button", onclick: lookNow }, "Retry now"),
    ),
  ];
}

addEventListener("hashchange", go);
go();
await follow(redraw);
hasAudit = await audit.isThere();
redraw();
