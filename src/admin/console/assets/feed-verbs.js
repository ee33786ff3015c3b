// The operator's actions for a feed.

import { ask } from "./api.js";
import { Objection, confirm } from "./dialogs.js";
import { h } from "./dom.js";
import { feedsOf } from "./health.js";
import { live, lookNow } from "./live.js";

const button = (name, onclick, isMain = false) => h("button", { key: name, type: "button", class: isMain ? "main" : "", onclick }, name);

/** Changes of the instance are lost, and its capture waits until an operator accepts that. */
const hasLost = (feed) => feed.has_lost_changes;

export const verbs = (feed) =>
  [
    feed.can_skip && button(hasLost(feed) ? "Skip the lost changes" : "Skip this change", () => skip(feed)),
    feed.to && (feed.state === "paused" ? button("Resume", () => resume(feed), true) : button("Pause", () => pause(feed))),
  ].filter(Boolean);

async function command({ name }, verb, body) {
  await ask(`/v1/feeds/${encodeURIComponent(name)}/${verb}`, { method: "POST", body });
  await lookNow();
}

const pause = (feed) =>
  confirm({
    title: `Pause sending ${feed.name} to ${feed.to}?`,
    text: [`${feed.to} receives no changes from this feed until you resume it. The changes wait for as long as the event buffer or the binlog of ${feed.from} keeps them.`, "HTTP readers are not affected."],
    verb: "Pause",
    run: () => command(feed, "pause"),
  });

const resume = (feed) =>
  confirm({
    title: `Resume sending ${feed.name} to ${feed.to}?`,
    text: `${feed.to} receives changes from this feed again, starting with the backlog.`,
    verb: "Resume",
    run: () => command(feed, "resume"),
  });

function skip(feed) {
  const { name, from, to, reason } = feed;
  const outcome = hasLost(feed)
    ? `Weft reads ${from} from its current position. None of its feeds will ever deliver the lost changes, so readers must start again with after=copy.`
    : `${to} will never receive the change at which the feed is stopped. The skip is recorded in the audit log.`;
  confirm({
    title: hasLost(feed) ? `Skip the lost changes of ${from}?` : `Skip the change that stops ${name}?`,
    text: [outcome, reason],
    verb: "Skip permanently",
    isGrave: true,
    // The node skips whichever change stops the feed now, and the dialog may have been open for a long time.
    run: async () => {
      await lookNow();
      if (feedsOf(live.report).find((one) => one.name === name)?.reason !== reason) throw new Objection("Not skipped.", "The feed is no longer stopped at this change. Close this dialog and check its state.");
      await command(feed, "skip");
    },
  });
}

export function rewinder(feed) {
  const submit = (event) => {
    event.preventDefault();
    rewind(feed, event.currentTarget.elements.to.value.trim());
  };
  return h(
    "details",
    { key: "rewind" },
    h("summary", null, "Send from another position"),
    h("p", null, `Use this after messages were lost at ${feed.to} or by its consumers. With copy, the sink receives all current rows and then their changes.`),
    h(
      "form",
      { class: "filters is-short", onsubmit: submit },
      h("label", null, "A position, oldest, now or copy", h("input", { name: "to", required: true, autocomplete: "off", spellcheck: "false" })),
      h("button", null, "Rewind"),
    ),
  );
}

function rewind(feed, target) {
  const { name, from, to, position } = feed;
  const outcomes = new Map([
    ["now", `${to} receives only new changes. It will never receive the earlier changes that it lacks.`],
    ["oldest", `${to} receives every change that is still buffered, including those that it already has.`],
    ["copy", `${to} receives all current rows and then their changes. It is not notified of rows that were deleted while it was behind.`],
  ]);
  const after = `${to} receives every change after ${target}, including those that it already has. If the sink has not reached that position yet, it will never receive the changes before it.`;
  confirm({
    title: `Rewind ${name} for ${to}?`,
    text: [outcomes.get(target) ?? after, hasLost(feed) && `This also skips the lost changes of ${from}, for all of its feeds.`, position && `The sink is now at ${position}.`].filter(Boolean),
    verb: "Rewind",
    isGrave: hasLost(feed) || !["oldest", "copy"].includes(target),
    run: () => command(feed, "rewind", { to: target }),
  });
}
