// Modal dialogs.

import { draw, h } from "./dom.js";

/** Opens a dialog with the content that `view` returns, and removes it when it is closed. */
function open(view, closed) {
  const dialog = document.createElement("dialog");
  const again = () => draw(dialog, [view(dialog, again)]);
  dialog.addEventListener("close", () => {
    dialog.remove();
    closed?.();
  });
  document.body.append(dialog);
  again();
  dialog.showModal();
  return dialog;
}

/** An error to show to the operator. `lead` is a short heading, and the message has the details. */
export class Objection extends Error {
  constructor(lead, text) {
    super(text);
    this.lead = lead;
  }
}

const WORKING = "Working\u2026";

const isLine = (one) => typeof one === "string";

export const refusal = (error) => h("p", { class: "refusal" }, error.lead && h("strong", null, `${error.lead} `), error.message);

/**
 * Describes an action, and calls `run` with the dialog's form when the operator confirms it. The optional `look` loads a
 * preview, as lines of text and elements. Errors are shown in the dialog, which stays open.
 * @param {{ title: string, text: string | string[], verb: string, isGrave?: boolean, look?: () => Promise<unknown[]>, run: (form: HTMLFormElement) => Promise<unknown> }} action
 */
export function confirm({ title, text, verb, isGrave = false, look, run }) {
  let [doing, objection, found] = [null, null, look ? null : []];
  let redraw;
  const attempt = async (what, work) => {
    [doing, objection] = [what, null];
    redraw();
    try {
      return await work();
    } catch (error) {
      objection = error;
      return null;
    } finally {
      doing = null;
      redraw();
    }
  };
  const dialog = open((dialog, again) => {
    redraw = again;
    const go = async (event) => {
      event.preventDefault();
      if (doing || !found) return;
      await attempt(WORKING, () => run(event.target));
      if (!objection) dialog.close();
    };
    return h(
      "form",
      { onsubmit: go },
      h("h2", null, title),
      [text].flat().map((line) => h("p", null, line)),
      found?.some(isLine) && h("ul", { class: "changes", "aria-label": "What changes" }, found.filter(isLine).map((line) => h("li", null, line))),
      found?.filter((one) => !isLine(one)),
      h("div", { role: "alert" }, objection && refusal(objection)),
      h(
        "div",
        { class: "buttons" },
        h("button", { type: "button", onclick: () => dialog.close() }, objection ? "Close" : "Cancel"),
        (found || doing) && h("button", { class: isGrave ? "main grave" : "main", "aria-disabled": doing && "true", autofocus: !isGrave }, doing ?? verb),
      ),
    );
  });
  // The dialog closes when its page is left, unless it has yet to show the result of an action.
  const leave = () => doing === WORKING || dialog.close();
  addEventListener("hashchange", leave);
  dialog.addEventListener("close", () => removeEventListener("hashchange", leave));
  if (!look) return;
  attempt("Checking\u2026", async () => (found = await look())).then(() => {
    // The confirmation button had the focus, and has been removed.
    if (!found) dialog.querySelector("button")?.focus();
  });
}

let asking = null;

/** Asks for a token, and returns null if none is given. Concurrent callers share one dialog. */
export function askToken(trouble) {
  asking ??= new Promise((resolve) => {
    let given = null;
    open(
      (dialog) => {
        const take = (event) => {
          event.preventDefault();
          // Chat programs and editors add quotation marks.
          given = event.target.elements.token.value.replace(/^[\s"'\u2018-\u201f]+|[\s"'\u2018-\u201f]+$/g, "");
          dialog.close();
        };
        return h(
          "form",
          { onsubmit: take },
          h("h2", null, "Enter your access token"),
          h("p", null, "The token is kept until you close this tab. An administrator can create one with ", h("code", null, "weft token"), "."),
          trouble && h("p", { class: "refusal", role: "alert" }, trouble),
          h("label", null, "Token", h("input", { name: "token", type: "password", autocomplete: "off", required: true, autofocus: true })),
          h("div", { class: "buttons" }, h("button", { class: "main" }, "Continue")),
        );
      },
      () => {
        asking = null;
        resolve(given);
      },
    );
  });
  return asking;
}
