// Adds, changes or removes a channel, in a form or as TOML.

import { ask, may } from "./api.js";
import { channelForm } from "./channel-form.js";
import { refusal } from "./dialogs.js";
import { h } from "./dom.js";
import { many } from "./format.js";
import { heading, notice, takes } from "./parts.js";
import { toml } from "./patterns.js";
import { APPLY_MAX_MS, EXPORT_HINT, finding, propose } from "./propose.js";

/** A check queries every database, so it waits for a pause in the typing. */
const REST_MS = 1_000;

/** The channel being edited. `text` is null while the form is shown. */
let draft;
/** Edits that were not applied, by the name of their channel. The empty name is that of a new channel. */
const unsaved = new Map();

export const title = ({ name }) => (name ? `Settings of ${name}` : "New channel");

const place = (name) => `/v1/channels/${encodeURIComponent(name)}`;

export async function enter({ name }, redraw) {
  const own = (draft = { page: name ?? "", name: name ?? "", settings: null, text: null, trouble: null, checked: null, redraw });
  try {
    const [places, channel] = await Promise.all([ask("/v1/instances"), name && ask(place(name))]);
    own.fields = channelForm(places, (keys) => edit({ settings: { ...own.settings, ...keys } }), redraw);
    own.settings = channel ? channel.settings : { between: places.slice(0, 2).map((one) => one.instance), tables: [], ddl: "replicate" };
    own.initial = own.settings;
    own.before = name && toml(own.settings);
    // Edits of an older version of the channel would undo somebody else's change.
    const kept = unsaved.get(own.page);
    if (kept && kept.before === own.before && draft === own) edit({ name: kept.name, settings: kept.settings, text: kept.text, isRestored: true });
  } catch (error) {
    own.trouble = error;
  }
  redraw();
}

export function leave() {
  clearTimeout(draft.timer);
  draft.isLeft = true;
  if (!draft.settings) return;
  if (isEdited(draft)) unsaved.set(draft.page, draft);
  else unsaved.delete(draft.page);
}

const isEdited = (own) => Boolean(own.settings) && !own.isApplied && (own.name !== own.page || written(own) !== toml(own.initial));

addEventListener("beforeunload", (event) => {
  if ((draft && !draft.isLeft && isEdited(draft)) || [...unsaved.keys()].some((page) => draft.isLeft || page !== draft.page)) event.preventDefault();
});

/** A new channel must not replace one with the same name. */
const conditions = (own) => (own.page ? {} : { create: true });

const written = (own) => own.text ?? toml(own.settings);

/** Identifies the input of a check; null if there is nothing to check. */
const question = (own) => (own.name && written(own) !== own.before && (own.text !== null || own.settings.tables?.length) ? `${own.name}\n${written(own)}` : null);

function edit(what) {
  const own = Object.assign(draft, what);
  clearTimeout(own.timer);
  own.timer = setTimeout(() => check(own), REST_MS);
  own.redraw();
}

/** Runs one check at a time, until the result matches the current input. */
async function check(own) {
  const of = question(own);
  if (own.isChecking || own.isLeft || !of || of === own.checked?.of) return;
  own.isChecking = true;
  const found = await ask(`${place(own.name)}?${new URLSearchParams({ ...conditions(own), dry_run: true })}`, { method: "PUT", body: written(own), within: APPLY_MAX_MS }).catch((trouble) => ({ trouble }));
  Object.assign(own, { checked: { ...found, of }, isChecking: false });
  own.redraw();
  check(own);
}

export function view({ name }) {
  const isForm = may("admin") && draft.text === null;
  const submit = (event) => {
    event.preventDefault();
    put(draft);
  };
  const button = (word, onclick) => h("button", { key: word, type: "button", onclick }, word);
  return [
    heading(name ? `Settings of ${name}` : "New channel", "Changes apply to all sites, without a restart."),
    draft.trouble && h("div", { role: "alert" }, refusal(draft.trouble)),
    takes("admin", "Configuration changes"),
    draft.isRestored && notice({ weight: "note", text: "Your earlier edits have been restored", more: "They have not been applied yet." }, button("Discard the edits", () => edit({ name: draft.page, settings: draft.initial, text: null, isRestored: false }))),
    draft.settings &&
      h(
        "form",
        { class: may("admin") ? "editor is-checked" : "editor", onsubmit: submit, "aria-label": "Settings" },
        h(
          "div",
          { class: "editor" },
          !name && h("label", null, "Name", h("input", { name: "name", value: draft.name, required: true, oninput: (event) => edit({ name: event.target.value.trim() }), autocomplete: "off", spellcheck: "false" })),
          isForm
            ? draft.fields(draft.settings)
            : h("label", { key: "toml" }, "Settings, in TOML", h("textarea", { name: "settings", value: written(draft), oninput: (event) => edit({ text: event.target.value }), rows: 14, readonly: !may("admin"), autocomplete: "off", spellcheck: "false" })),
        ),
        may("admin") &&
          h(
            "div",
            { class: "editor beside" },
            findings(),
            h(
              "div",
              { class: "buttons" },
              h("button", { class: "main" }, "Preview the changes"),
              isForm ? button("Edit as TOML", () => edit({ text: toml(draft.settings) })) : button(draft.text === toml(draft.settings) ? "Back to the form" : "Discard the TOML edits and return to the form", () => edit({ text: null })),
              name && button("Remove the channel", () => remove(draft)),
            ),
          ),
      ),
  ];
}

function findings() {
  const { checked, name } = draft;
  const quiet = (text) => h("p", { class: "quiet" }, text);
  const found = () => {
    if (!question(draft)) return quiet(draft.before ? "The check runs when you change a setting." : "The check runs when the channel has a name and tables.");
    if (checked?.of !== question(draft)) return quiet("Checking\u2026");
    if (checked.trouble) return refusal(checked.trouble);
    // Findings about other channels are shown in the preview.
    const own = (checked.findings ?? []).filter(({ channel }) => !channel || channel === name);
    return own.length ? [quiet(`${many(own.length, "finding")}, the most serious first.`), own.map(finding)] : notice({ weight: "good", text: checked.changes.length ? "No problems were found in this channel" : "Nothing changes" });
  };
  return h("section", { "aria-label": "Check results", "aria-live": "polite" }, h("h2", null, "Check results"), found());
}

function finish(own, location) {
  own.isApplied = true;
  window.location.hash = location;
}

const put = (own) =>
  propose({
    title: own.page ? `Change channel ${own.name}?` : `Add channel ${own.name}?`,
    text: ["The following changes apply to all sites.", EXPORT_HINT],
    verb: "Apply",
    path: place(own.name),
    query: conditions(own),
    method: "PUT",
    body: written(own),
    done: () => finish(own, `#/channel/${encodeURIComponent(own.name)}`),
  });

const remove = (own) =>
  propose({
    title: `Remove channel ${own.name}?`,
    text: [
      "Its tables will no longer be replicated. Rows that have already arrived stay.",
      `Changes that are still waiting are lost. You can use the name ${own.name} again only for a channel that copies the existing rows (start = "copy"). To stop replication for a while, pause the channel instead.`,
      EXPORT_HINT,
    ],
    verb: "Remove the channel",
    isGrave: true,
    path: place(own.name),
    method: "DELETE",
    done: () => finish(own, "#/"),
  });
