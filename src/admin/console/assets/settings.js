// The settings of a channel as the configuration has them: to add one, change it or remove it.

import { ask, may } from "./api.js";
import { refusal } from "./dialogs.js";
import { h } from "./dom.js";
import { live } from "./live.js";
import { heading, takes } from "./parts.js";
import { propose } from "./propose.js";

const FILE = "Change your own configuration file too.";

let text = null;
let trouble = null;

export const title = ({ name }) => (name ? `Settings of ${name}` : "New channel");

const place = (name) => `/v1/channels/${encodeURIComponent(name)}`;

export async function enter({ name }, redraw) {
  [text, trouble] = [null, null];
  if (!name) return;
  try {
    text = await ask(place(name), { accept: "application/toml" });
  } catch (error) {
    trouble = error;
  }
  redraw();
}

/** For a channel between the databases that are known. */
function example() {
  const names = [...new Set([...live.report.sources.map((one) => one.instance), ...live.report.channels.flatMap((one) => [one.from, one.to])])].sort();
  return `between = ${JSON.stringify(names.length > 1 ? names : ["sh.main", "bj.main"])}\ntables = ["shop.*"]\nddl = "replicate"\n`;
}

export function view({ name }) {
  if (!name) text ??= example();
  const submit = (event) => {
    event.preventDefault();
    const { elements } = event.currentTarget;
    put(name ?? elements.name.value.trim(), elements.settings.value, !name);
  };
  return [
    heading(name ? `Settings of ${name}` : "New channel", "As the configuration has them. All sites go over to what you apply, without a restart."),
    trouble && h("div", { role: "alert" }, refusal(trouble)),
    takes("admin", "Changes of the configuration"),
    text !== null &&
      h(
        "form",
        { class: "editor", onsubmit: submit, "aria-label": "Settings" },
        !name && h("label", null, "Name", h("input", { name: "name", required: true, autocomplete: "off", spellcheck: "false" })),
        h("label", null, "Settings, in TOML", h("textarea", { name: "settings", value: text, rows: 14, readonly: !may("admin"), autocomplete: "off", spellcheck: "false" })),
        may("admin") && h("div", { class: "buttons" }, h("button", { class: "main" }, "Show what changes"), name && h("button", { type: "button", onclick: () => remove(name) }, "Remove the channel")),
      ),
  ];
}

const put = (name, settings, isNew) =>
  propose({
    title: isNew ? `Add channel ${name}?` : `Change channel ${name}?`,
    text: `This changes at all sites. ${FILE}`,
    verb: "Apply",
    path: place(name),
    method: "PUT",
    body: settings,
    done: () => (location.hash = `#/channel/${encodeURIComponent(name)}`),
  });

const remove = (name) =>
  propose({
    title: `Remove channel ${name}?`,
    text: `Its changes go nowhere from then on, at any site. Rows that arrived stay. ${FILE}`,
    verb: "Remove it",
    isGrave: true,
    path: place(name),
    method: "DELETE",
    done: () => (location.hash = "#/"),
  });
