// The page of one node.

import { ask, may } from "./api.js";
import { confirm, refusal } from "./dialogs.js";
import { h } from "./dom.js";
import { lostBrokers, nodeState, roleOf } from "./health.js";
import { live, lookNow } from "./live.js";
import * as machine from "./machine.js";
import { empty, figure, heading, notice, tag, takes } from "./parts.js";
import { EXPORT_HINT, propose } from "./propose.js";

/** The log level of the node that served this page. Another node's level is changed in its own console. */
let log = { level: null, said: null };
let redraw;

export const title = ({ name }) => name;

export const leave = machine.leave;

export async function enter({ name }, changed) {
  machine.enter(name, changed);
  [redraw, log] = [changed, { level: null, said: null }];
  try {
    log.level = (await ask("/v1/log")).level;
  } catch (error) {
    log.said = refusal(error);
  }
  redraw();
}

export function view({ name }) {
  const { report } = live;
  const node = report.nodes.find((one) => one.id === name);
  if (!node) return empty(`There is no node ${name}`, "The node may have been removed.");
  const list = (found) => (node.alive ? [...new Set(found)].sort().join(", ") || "nothing" : "unknown");
  const others = report.nodes.filter((one) => one.site === node.site && one !== node);
  const canDrain = node.alive && others.some((one) => one.alive && !one.drained);
  const [shape, word] = nodeState(node);
  return [
    heading(name, `A node of site ${node.site}.${name === report.node ? " It serves this console." : ""}`),
    takes("operator", "Actions"),
    h(
      "article",
      { class: "card", "aria-label": name },
      h("header", null, h("h2", null, "State"), tag(shape, word)),
      node.reason && notice({ weight: "bad", text: "This node is not working", more: node.reason }),
      lostBrokers(node).map((one) => notice({ weight: "bad", text: `This node cannot use the message broker ${one.name}`, more: one.reason })),
      h(
        "dl",
        { class: "figures is-wide" },
        figure("role", roleOf(node)),
        figure("reads", list(report.sources.filter((one) => one.node === name && one.role === "master").map((one) => one.instance))),
        figure("applies changes to", list(report.channels.filter((one) => one.node === name).map((one) => one.to))),
        (node.brokers ?? []).map((one) => figure(`broker ${one.name}`, one.state)),
      ),
      may("operator") && node.alive && !node.drained && !canDrain && h("p", { class: "quiet" }, `This node cannot be drained, because no other node of site ${node.site} could take over its work.`),
      h(
        "div",
        { class: "buttons" },
        may("operator") && (node.drained ? button("Return to service", () => undrain(node)) : canDrain && button("Drain", () => drain(node))),
        may("admin") && others.length > 0 && button("Remove the node", () => remove(node)),
      ),
    ),
    machine.view(),
    name === report.node && logging(),
  ];
}

const button = (name, onclick) => h("button", { key: name, type: "button", onclick }, name);

async function command(node, verb) {
  await ask(`/v1/nodes/${encodeURIComponent(node.id)}/${verb}`, { method: "POST" });
  await lookNow();
}

const drain = (node) =>
  confirm({
    title: `Drain ${node.id}?`,
    text: [`The other nodes of site ${node.site} take over its databases, so that you can work on its machine.`, "The node keeps running, but serves no database until you return it to service."],
    verb: "Drain",
    run: () => command(node, "drain"),
  });

const undrain = (node) =>
  confirm({
    title: `Return ${node.id} to service?`,
    text: "The node can then serve the databases of its site again.",
    verb: "Return to service",
    run: () => command(node, "undrain"),
  });

const remove = (node) =>
  propose({
    title: `Remove ${node.id} permanently?`,
    text: [`The node hands over its databases and leaves site ${node.site}. Stop its process afterwards.`, EXPORT_HINT],
    verb: "Remove the node",
    isGrave: true,
    path: `/v1/nodes/${encodeURIComponent(node.id)}`,
    method: "DELETE",
    done: () => (location.hash = "#/"),
  });

function logging() {
  const change = async (event) => {
    event.preventDefault();
    const level = event.currentTarget.elements.level.value;
    try {
      log = { level: (await ask("/v1/log", { method: "PUT", body: { level } })).level, said: h("p", null, `The log level is ${level} until the node restarts.`) };
    } catch (error) {
      log.said = refusal(error);
    }
    redraw();
  };
  return h(
    "section",
    { class: "card", "aria-label": "Log" },
    h("h2", null, "Log"),
    may("admin")
      ? h(
          "form",
          { class: "filters is-short", onsubmit: change },
          h("label", null, "Log level such as debug, or a filter such as info,weft::peer=debug", h("input", { name: "level", value: log.level ?? "", required: true, autocomplete: "off", spellcheck: "false" })),
          h("button", null, "Change"),
        )
      : h("p", null, h("code", null, log.level)),
    log.said && h("div", { role: "status" }, log.said),
  );
}
