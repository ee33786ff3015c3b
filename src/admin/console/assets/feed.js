// The page of one feed: its sink, its readers, and how to read it. The page never requests the feed's rows.

import { may, session } from "./api.js";
import { h } from "./dom.js";
import { rewinder, verbs } from "./feed-verbs.js";
import { count, duration, many, moment } from "./format.js";
import { feedsOf, isHeard, isLate, lagOf, stateOf } from "./health.js";
import { lags, live, rate } from "./live.js";
import { badge, empty, figure, heading, notice, sparkline, tag, takes, way } from "./parts.js";

/** The result of the last click on Copy. */
let copied = null;
let redraw;

export const title = ({ name }) => name;

export function enter(_, changed) {
  [redraw, copied] = [changed, null];
}

export function view({ name }) {
  const { report } = live;
  const feed = feedsOf(report).find((one) => one.name === name);
  if (!feed) return empty(`There is no feed ${name}`, "The feed may have been removed from the configuration.");
  return [
    heading(name, "A feed of ", h("a", { href: `#/instance/${encodeURIComponent(feed.from)}` }, feed.from)),
    verbs(feed).length > 0 && takes("operator", "Actions"),
    card(report, feed),
    readers(feed),
    howToRead(feed),
  ];
}

function card(report, feed) {
  const state = stateOf(report, feed);
  const offered = may("operator") && isHeard(report, feed) ? verbs(feed) : [];
  return h(
    "article",
    { class: "direction", "aria-label": feed.name },
    h("header", null, h("h2", null, way(feed.from, feed.to ?? "HTTP readers")), badge(state)),
    why(feed, state),
    feed.to && h("figure", null, sparkline(lags(feed), { width: 600, height: 64 }), h("figcaption", null, h("small", null, "Lag of the sink in the last two minutes"))),
    h("dl", { class: "figures is-wide" }, feed.to && ofSink(report, feed), figure("served by", feed.node ?? "no node")),
    h(
      "dl",
      { class: "positions" },
      figure("tables", feed.tables.join(", ")),
      feed.to && figure("sent to the sink up to", feed.position ?? "not known yet"),
      figure("newest position", feed.newest ?? "not known yet"),
      figure("oldest position in the event buffer", feed.oldest ?? "not known yet"),
    ),
    offered.length > 0 && [feed.to && rewinder(feed), h("div", { class: "buttons" }, offered)],
  );
}

function why({ reason, code, node }, state) {
  if (state === "unheard") return notice({ weight: "warn", text: "The state of this feed is unknown", more: node ? `Node ${node} is unreachable. The values below are the last ones that it reported.` : reason });
  if (state !== "stopped") return reason && notice({ weight: "warn", text: "Warning", more: reason, code });
  return notice({ weight: "bad", text: "This feed is stopped", more: reason, code }, h("p", { class: "quiet" }, "Weft retries every few seconds, and continues by itself when the cause is fixed."));
}

function ofSink(report, feed) {
  const speed = rate(feed);
  return [figure("lag", duration(lagOf(report, feed))), figure("messages per second", speed === null ? "\u2013" : count(speed)), figure("messages sent", count(feed.messages_sent))];
}

function readers({ readers: listed, reader_count: all }) {
  return h(
    "section",
    { class: "card", "aria-label": "Readers" },
    h("h2", null, "Readers", all > 0 && h("span", null, count(all))),
    all === 0 && h("p", { class: "quiet" }, "No HTTP reader is connected. A reader that polls is listed only during its requests."),
    listed.length > 0 && h("ul", { class: "readers" }, listed.map(reader)),
    all > listed.length && h("p", { class: "quiet" }, `${many(all - listed.length, "more reader is", "more readers are")} not listed. Each node lists the readers with the most lag.`),
  );
}

const reader = (one) =>
  h(
    "li",
    { key: `${one.node} ${one.address} ${one.since_ms}` },
    h("span", null, h("strong", null, one.who), h("small", null, `from ${one.address} at ${one.node}, since ${moment(one.since_ms)}`)),
    isLate(one) ? tag("warn", "far behind") : one.copying ? tag("copying", "copying") : tag("running", "streaming"),
    h("span", { class: "number", "data-name": "lag" }, duration(one.lag_ms), h("small", null, "lag")),
    h("span", { class: "number", "data-name": "records" }, count(one.records), h("small", null, one.records === 1 ? "record" : "records")),
    h("code", null, h("span", { class: "unseen" }, "position "), one.position),
  );

/** The command does not contain the page's token, which would end up in the shell's history. */
function howToRead({ name }) {
  const token = session.credentials ? ' -H "Authorization: Bearer $WEFT_TOKEN"' : "";
  const line = `curl -N${token} '${location.origin}/v1/feeds/${encodeURIComponent(name)}/changes?after=now'`;
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(line);
      copied = "Copied.";
    } catch {
      // Browsers deny the clipboard to a remote page that was loaded without TLS.
      getSelection().selectAllChildren(document.getElementById("curl"));
      copied = "The command is selected. Press Ctrl+C to copy it.";
    }
    redraw();
  };
  return h(
    "section",
    { class: "card", "aria-label": "Read this feed" },
    h("h2", null, "Read this feed"),
    h("code", { id: "curl", class: "command" }, line),
    h("p", { class: "quiet" }, "Instead of after=now, you can give a position, after=oldest, or after=copy to get the existing rows first.", session.credentials && " The token must list this feed or have the role admin."),
    h("div", { class: "buttons is-told" }, h("button", { type: "button", onclick: copy }, "Copy"), h("small", { role: "status" }, copied)),
  );
}
