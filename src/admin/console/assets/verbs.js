// The operator's actions for a direction.

import { ask } from "./api.js";
import { confirm } from "./dialogs.js";
import { h } from "./dom.js";
import { typedMoment } from "./format.js";
import { lookNow } from "./live.js";

const button = (name, onclick, isMain = false) => h("button", { key: name, type: "button", class: isMain ? "main" : "", onclick }, name);

export function verbs(direction) {
  const { state, code, stopped_at: at } = direction;
  if (state === "stopped" && code === "merge-in-doubt") {
    return [button("Skip these changes", () => decide(direction, "skip")), button("Merge these changes", () => decide(direction, "resume")), button("Pause", () => pause(direction))];
  }
  return [
    state === "paused" || (state === "stopped" && at) ? button("Resume", () => resume(direction), true) : null,
    state === "stopped" && at ? button("Skip this transaction", () => skip(direction)) : null,
    state === "paused" ? null : button("Pause", () => pause(direction)),
  ];
}

async function command({ name, to }, verb, more = {}) {
  const answer = await ask(`/v1/channels/${encodeURIComponent(name)}/${verb}`, { method: "POST", body: { to, ...more } });
  await lookNow();
  return answer;
}

function pause(direction) {
  const { name, from, to } = direction;
  confirm({
    title: `Pause ${name} to ${to}?`,
    text: [`${to} receives no changes from ${from} until you resume this direction. The changes wait in the buffer and in the binlog.`, "Other directions are not affected."],
    verb: "Pause",
    run: () => command(direction, "pause"),
  });
}

function resume(direction) {
  const { name, from, to, state, stopped_at: at } = direction;
  const stopped = [
    `If the direction stopped at a statement such as TRUNCATE, it continues after that statement without running it. Make the same change at ${to} first.`,
    "Any other change is retried now, and stops the direction again if the cause is not fixed.",
  ];
  confirm({
    title: `Resume ${name} to ${to}?`,
    text: state === "paused" ? `${to} receives changes from ${from} again, starting with the backlog.` : stopped,
    verb: "Resume",
    run: () => command(direction, "resume", state === "stopped" && at ? { scn: at } : {}),
  });
}

/** For changes that may have been merged before a failover. */
function decide(direction, verb) {
  const { name, to, stopped_at: at, reason } = direction;
  const skips = verb === "skip";
  const outcome = skips
    ? `Choose this if ${to} already has the changes, which is the usual case. Their rows are recorded in the conflict log of ${to}.`
    : `Choose this only if ${to} does not have the changes yet. Otherwise their increments count twice at all sites.`;
  confirm({
    title: `${skips ? "Skip" : "Merge"} all changes of ${name} that are in doubt?`,
    text: [outcome, reason],
    verb: skips ? "Skip permanently" : `Merge at ${to}`,
    isGrave: true,
    run: () => command(direction, verb, { scn: at }),
  });
}

function skip(direction) {
  const { name, from, to, stopped_at: at, reason } = direction;
  confirm({
    title: `Skip this transaction of ${name}?`,
    text: [
      `${to} will never receive this transaction from ${from}. The rows that it changed will differ between the sites until you repair them. The skip is recorded in the conflict log of ${to}.`,
      reason,
    ],
    verb: "Skip permanently",
    isGrave: true,
    run: () => command(direction, "skip", { scn: at }),
  });
}

/** A rewind is offered for one-way channels only. In a two-way channel, each site already has the newest version of every row. */
export function rewinder(report, direction) {
  const { name, from, to } = direction;
  if (report.channels.some((one) => one.name === name && one.from === to && one.to === from)) return null;
  const submit = (event) => {
    event.preventDefault();
    rewind(direction, typedMoment(event.currentTarget.elements.since.value));
  };
  return h(
    "details",
    null,
    h("summary", null, "Apply past changes again"),
    h("p", null, `Use this after rows were changed, lost or restored from a dump at ${to}. Every row that changed at ${from} since the given point is written again with its current values.`),
    h(
      "form",
      { class: "filters is-short", onsubmit: submit },
      h("label", null, "Since this SCN or time, such as 2026-12-17 13:45:07 UTC", h("input", { name: "since", required: true, autocomplete: "off", spellcheck: "false" })),
      h("button", null, "Rewind"),
    ),
  );
}

function rewind(direction, since) {
  const { name, from, to } = direction;
  let behind = null;
  confirm({
    title: `Rewind ${name} to ${to}?`,
    text: `Every row that changed at ${from} since that point is written again at ${to} with its current values. New changes are applied after that.`,
    verb: "Rewind",
    look: async () => {
      ({ behind } = await command(direction, "rewind", { since, dry_run: true }));
      return [`Restarts after SCN ${behind}`, `Currently at SCN ${direction.watermark}`];
    },
    // The previewed SCN is sent, because a time may resolve to another one by now.
    run: () => command(direction, "rewind", { since: behind }),
  });
}
