// Connects a script to the Rust test that runs it with `GatewayWorld::script`. The test owns the servers and nodes,
// and the script sends it requests as lines of JSON.

import { createHmac } from "node:crypto";
import { createInterface } from "node:readline";

const settings = JSON.parse(process.env.WEFT_GATEWAY_TEST);

/** The value that the test passed to the script. */
export const input = settings.input;

/** The URL of each node's gateway, such as `http://127.0.0.1:22001`. The nodes of the first site come first. */
export const urls = settings.urls;

const replies = new Map();
let requestCount = 0;

createInterface({ input: process.stdin }).on("line", (line) => {
  const { id, value } = JSON.parse(line);
  replies.get(id)(value);
  replies.delete(id);
});

function request(verb, body) {
  const id = ++requestCount;
  process.stdout.write(`\n${settings.marker}${JSON.stringify({ id, verb, ...body })}\n`);
  return new Promise((resolve) => replies.set(id, resolve));
}

/** Runs statements on the database server of a site. */
export const sql = (text, site = 0) => request("sql", { text, site });

/** Returns the rows of a query as strings, with `|` between the columns. */
export const query = (text, site = 0) => request("query", { text, site });

/** Asks the test to do something that it handles itself, in `GatewayWorld::script_with`. */
export const ask = (value) => request("ask", { value });

/** Returns a signed token. Unless the claims say otherwise, it is for the application `shop` and lasts an hour. */
export function token(claims) {
  const encode = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");
  const defaults = { aud: "shop", exp: Math.floor(Date.now() / 1000) + 3600 };
  const signed = `${encode({ alg: "HS256", typ: "JWT", kid: "test" })}.${encode({ ...defaults, ...claims })}`;
  return `${signed}.${createHmac("sha256", settings.secret).update(signed).digest("base64url")}`;
}

/** Calls `look` until it no longer throws, and returns its result. At the deadline, this throws the last error. */
export async function until(what, look, deadlineMs = 60_000) {
  const began = Date.now();
  for (;;) {
    try {
      return await look();
    } catch (error) {
      if (Date.now() - began > deadlineMs) {
        throw new Error(`waited ${deadlineMs} ms until ${what}`, { cause: error });
      }
    }
    await new Promise((resolve) => setTimeout(resolve, 25));
  }
}

/** Runs named steps in order. A step that fails is reported, and the script fails after the last step. */
export async function steps(named) {
  const failed = [];
  for (const [name, step] of Object.entries(named)) {
    try {
      await step();
      console.error(`passed: ${name}`);
    } catch (error) {
      console.error(`FAILED: ${name}`, error);
      failed.push(name);
    }
  }
  if (failed.length > 0) {
    throw new Error(`these steps failed: ${failed.join("; ")}`);
  }
}

/** Starts Chromium. */
export async function launchBrowser() {
  const { chromium } = await import("playwright-core");
  const args = ["--no-sandbox", "--disable-dev-shm-usage", "--disable-gpu"];
  return chromium.launch({ executablePath: settings.chromium, args });
}

/** Hands a result to the test, and ends the script even if clients are still connected. */
export async function finish(value = null) {
  await request("finish", { value });
  process.exit(0);
}
