// Plain HTTP requests to the application `shop` of write-tables.toml.

import assert from "node:assert/strict";

import { token, urls } from "./support.js";

export const app = `${urls[0]}/v1/apps/shop`;
export const ann = token({ sub: "ann", lists: [7, 9] });

export const insert = (table, values) => ({ op: "insert", table, values });
export const update = (table, key, values, hash) => ({ op: "update", table, key, values, if_hash: hash });
export const remove = (table, key, hash) => ({ op: "delete", table, key, if_hash: hash });

/** Sends a list of operations, a whole request or raw text. Returns the status and the members of the response. */
export async function post(write, bearer = ann, url = app) {
  const body = typeof write === "string" ? write : JSON.stringify(Array.isArray(write) ? { ops: write } : write);
  const response = await fetch(`${url}/write`, {
    method: "POST",
    body,
    headers: bearer ? { authorization: `Bearer ${bearer}` } : {},
  });
  return { ...(await response.json()), status: response.status };
}

/** Sends a write, and fails unless the response has this status and code. */
export async function expect(status, code, write, bearer = ann) {
  const reply = await post(write, bearer);
  assert.deepEqual([reply.status, reply.code], [status, code], JSON.stringify(reply));
  return reply;
}

/** Returns the row messages of a snapshot of one page. */
export async function snapshot(table, bearer = ann) {
  const response = await fetch(`${app}/shape?table=${table}&offset=-1`, {
    headers: { authorization: `Bearer ${bearer}` },
  });
  const messages = await response.json();
  assert.equal(response.status, 200, JSON.stringify(messages));
  return messages.filter((message) => message.value);
}
