// Sends requests to the node that served this page.

import { Objection, askToken } from "./dialogs.js";

const SESSION = "/v1/session";
const TOKEN = "weft-token";
const ANSWER_MAX_MS = 5_000;
const COMMAND_MAX_MS = 30_000;
const ROLES = ["reader", "viewer", "operator", "admin"];
const ONLY_READS = "That token has the role reader, which can only read feeds. The console requires the role viewer or higher.";
const MALFORMED = "That token contains spaces or special characters. Copy it again, without any surrounding text.";
/** A browser refuses to send most other characters in a header. */
const TOKEN_FORMAT = /^[!-~]+$/;

/** The node returned an error. The message says why, and what to do. */
export class Refused extends Objection {
  constructor(status, problem) {
    super("Refused.", problem?.detail ?? `The node returned HTTP status ${status}.`);
    this.status = status;
    this.role = problem?.role;
  }
}

/** The current user. No action is offered until the node has reported the role. */
export const session = { name: null, role: "viewer", credentials: false, isKnown: false };

export const may = (role) => ROLES.indexOf(session.role) >= ROLES.indexOf(role);

/**
 * Sends a request and returns the JSON response, or its text if `accept` is set. A string body is sent as TOML.
 * @param {string} path
 * @param {{ method?: string, body?: object | string, accept?: string, within?: number }} [options]
 */
export async function ask(path, { method = "GET", body, accept, within = method === "GET" ? ANSWER_MAX_MS : COMMAND_MAX_MS } = {}) {
  const isText = typeof body === "string";
  for (;;) {
    const token = sessionStorage.getItem(TOKEN);
    if (token && !TOKEN_FORMAT.test(token)) {
      sessionStorage.removeItem(TOKEN);
      const given = await askToken(MALFORMED);
      if (given) sessionStorage.setItem(TOKEN, given);
      continue;
    }
    const request = {
      method,
      headers: {
        ...(token && { authorization: `Bearer ${token}` }),
        ...(body !== undefined && { "content-type": isText ? "application/toml" : "application/json" }),
        ...(accept && { accept }),
      },
      body: isText ? body : JSON.stringify(body),
      cache: "no-store",
      signal: AbortSignal.timeout(within),
    };
    const answer = await fetch(path, request).catch(() => {
      throw new Objection("The node does not respond.", method === "GET" ? "Try again in a moment." : "The action may still have been carried out. Check before you repeat it.");
    });
    if (answer.ok) return accept ? answer.text() : answer.json();
    const refused = new Refused(answer.status, await answer.json().catch(() => null));
    // A reader may not request its session, so only the error reveals the role.
    const isReader = refused.role === "reader";
    // The role of the token may have changed, and with it the buttons to offer.
    if (answer.status === 403 && !isReader && path !== SESSION) greet().catch(() => {});
    if (answer.status !== 401 && !isReader) throw refused;
    // Another request may already have asked for a new token.
    if (token === sessionStorage.getItem(TOKEN)) {
      const given = await askToken(isReader ? ONLY_READS : token ? "That token is not valid." : null);
      if (!given) throw refused;
      sessionStorage.setItem(TOKEN, given);
      if (path !== SESSION) greet().catch(() => {});
    }
  }
}

/** Loads the name and role of the current user. */
export async function greet() {
  Object.assign(session, await ask(SESSION), { isKnown: true });
}

export function forgetToken() {
  sessionStorage.removeItem(TOKEN);
  location.reload();
}
