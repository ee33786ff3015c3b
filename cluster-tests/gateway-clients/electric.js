// Follows shapes with Electric's unmodified client, and compares them with the database.

import assert from "node:assert/strict";

import { Shape, ShapeStream } from "@electric-sql/client";

import { query, until, urls } from "./support.js";

export const shapeUrl = (base = urls[0], app = "shop") => `${base}/v1/apps/${app}/shape`;

const authorization = (token) => (token ? { authorization: `Bearer ${token}` } : {});

/** Starts a client. It records its resets, its pages, the statuses and texts that it received, and its last error. */
export function follow(params, token, url = shapeUrl()) {
  const aborter = new AbortController();
  const client = { token, resets: 0, pages: 1, statuses: [], received: "", error: null, stop: () => aborter.abort() };
  const fetchClient = async (address, options) => {
    const response = await fetch(address, { ...options, headers: authorization(client.token) });
    const text = await response.text();
    client.statuses.push(response.status);
    client.resets += response.status === 409 ? 1 : 0;
    client.pages += response.ok && !response.headers.has("electric-up-to-date") ? 1 : 0;
    client.received += text;
    return new Response(text, response);
  };
  const onError = (error) => void (client.error = error);
  client.shape = new Shape(new ShapeStream({ url, params, fetchClient, onError, signal: aborter.signal }));
  return client;
}

/** Waits until the client has exactly the rows of a query that selects the same columns. */
export async function equals(client, select, deadlineMs = undefined) {
  const text = (value) => String(typeof value === "boolean" ? Number(value) : (value ?? "NULL"));
  const look = async () => {
    assert.equal(client.error, null);
    assert.ok(client.shape.isUpToDate, `it is not up to date after ${client.statuses.slice(-9)}`);
    const own = client.shape.currentRows.map((row) => Object.values(row).map(text).join("|"));
    assert.deepEqual(own.sort(), (await query(select)).sort());
  };
  await until(`a client equals ${select}`, look, deadlineMs);
}

/** Sends one request without the client library. */
export async function request(params, token, url = shapeUrl(), signal = undefined) {
  const address = `${url}?${new URLSearchParams({ offset: "-1", ...params })}`;
  const response = await fetch(address, { headers: authorization(token), signal });
  const { status, headers } = response;
  return { status, headers, offset: headers.get("electric-offset"), text: await response.text() };
}
