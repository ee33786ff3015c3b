// The browser library of Weft's sync gateway. It shows the synced rows of each shape with the user's pending writes
// laid over them, and keeps both in IndexedDB. weft.d.ts describes the interface.

/**
 * @import { Database, Operation, Options, Row, Status, WireValue, WriteResult } from "./weft.d.ts"
 * @typedef {Record<string, { type: string, pk_index?: number }>} Schema
 * @typedef {{ row: Row, hash: string }} Synced
 * @typedef {{ offset: string, handle: string, schema: Schema, settled: number }} Position
 * @typedef {{ result?: WriteResult, problem?: Record<string, any> }} Outcome
 * @typedef {{ seq?: number, instance?: string, sentAt?: number, outcome?: Outcome }} Progress
 * @typedef {{ id: string, tab: string, ops: Operation[] } & Progress} Write
 */

const CHANGE_TRIES = 20;
const PENDING_MAX = 10_000;
/** Finished writes stay stored, because a page may be reloaded before its shapes contain them. */
const FINISHED_KEPT = 100;
/** The gateway remembers a client's last write for this long. */
const REMEMBERED_MS = 30 * 86_400_000;
const REQUEST_MS = 45_000;

export class WeftError extends Error {
  /** @param {string} code @param {string} message @param {Record<string, any>} details */
  constructor(code, message, details = {}) {
    super(message);
    this.name = "WeftError";
    this.code = code;
    this.details = details;
  }
}

/** @param {Record<string, any>} problem */
const errorOf = (problem) => new WeftError(problem.code, problem.detail, problem);
const closedError = () => new WeftError("closed", "the connection was closed");
/** @param {AbortSignal} signal @returns {Promise<void>} */
const untilAborted = (signal) => new Promise((resolve) => signal.addEventListener("abort", () => resolve()));
/** @param {Uint8Array} bytes */
const hex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
const randomId = () => hex(crypto.getRandomValues(new Uint8Array(16)));
/** @param {Row} row @param {(value: any, column: string) => any} convert @returns {Row} */
const mapRow = (row, convert) =>
  Object.fromEntries(
    Object.entries(row).flatMap(([name, value]) => (value === undefined ? [] : [[name, convert(value, name)]])),
  );
/** A table may be named with or without its schema. @param {string} a @param {string} b */
const isSameTable = (a, b) => a === b || a.endsWith(`.${b}`) || b.endsWith(`.${a}`);

/** @param {unknown} value @returns {WireValue} */
function toWire(value) {
  if (value instanceof Date)
    return value
      .toISOString()
      .replace("T", " ")
      .replace(/(\.000)?Z$/, "");
  if (value instanceof Uint8Array) return `0x${hex(value)}`;
  if (value === null || typeof value === "string" || typeof value === "boolean") return value;
  if (typeof value === "object") return JSON.stringify(value);
  if (typeof value === "bigint") return String(value);
  if (typeof value === "number" && Number.isFinite(value)) return value;
  throw new WeftError("invalid", `${String(value)} cannot be stored in a column`);
}

/** Gives values the JavaScript types of their columns. @param {Row} values @param {Schema} schema */
function typed(values, schema) {
  return mapRow(values, (value, column) => {
    const type = schema[column]?.type;
    if (value === null || type === undefined) return value;
    if (type === "bool") return !["false", "0"].includes(String(value));
    if (type === "int4" || type === "float8") return Number(value);
    try {
      return type === "int8" ? BigInt(value) : type === "json" ? JSON.parse(value) : String(value);
    } catch {
      return value; // The gateway will reject the write that has this value.
    }
  });
}

/** @param {string} token @returns {string} */
function subjectOf(token) {
  try {
    const text = atob(token.split(".")[1].replaceAll("-", "+").replaceAll("_", "/"));
    return String(JSON.parse(new TextDecoder().decode(Uint8Array.from(text, (c) => c.charCodeAt(0)))).sub ?? "");
  } catch {
    return "";
  }
}

/**
 * Waits longer after each failure, but not after the device has come online.
 * @param {number} failures @param {AbortSignal} signal
 */
function pause(failures, signal, leastMs = 0) {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", end);
      globalThis.removeEventListener?.("online", end);
      resolve(undefined);
    };
    const timer = setTimeout(end, signal.aborted ? 0 : leastMs + Math.random() * Math.min(100 * 2 ** failures, 5000));
    signal.addEventListener("abort", end);
    globalThis.addEventListener?.("online", end);
  });
}

/**
 * A listener that throws must not stop the others.
 * @template T @param {Iterable<(value: T) => void>} listeners @param {T} value
 */
function notify(listeners, value) {
  for (const listener of [...listeners]) {
    try {
      listener(value);
    } catch (error) {
      console.error(error);
    }
  }
}

/** @template T @param {IDBRequest<T>} request @returns {Promise<T>} */
const resultOf = (request) =>
  new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });

/**
 * Runs a transaction, and returns when it has committed.
 * @template T @param {IDBDatabase} db @param {string[]} names @param {(...stores: IDBObjectStore[]) => Promise<T>} work
 */
async function transact(db, names, work) {
  // If a power failure undid a write that was sent, the next one would reuse its number.
  const transaction = db.transaction(names, "readwrite", { durability: names[0] === "writes" ? "strict" : "relaxed" });
  const committed = new Promise((resolve, reject) => {
    transaction.oncomplete = resolve;
    transaction.onabort = () => reject(transaction.error);
  });
  return (await Promise.all([work(...names.map((name) => transaction.objectStore(name))), committed]))[0];
}

class LiveShape {
  /** @type {Row[]} */ rows = [];
  /** @type {Map<string, Synced>} */ synced = new Map();
  /** `settled` is the number of the last write that the synced rows are known to contain. @type {Position} */
  position = { offset: "-1", handle: "", schema: {}, settled: 0 };
  /** @type {Set<(rows: Row[]) => void>} */ listeners = new Set();
  /** Whether IndexedDB has been asked for the rows. */ isLoaded = false;
  /** Whether listeners have been given any rows. */ isKnown = false;
  stopped = new AbortController();
  /** @type {AbortController | undefined} */ waiting;

  /** @param {Connection} connection @param {string} table @param {string} query @param {Row | undefined} equal */
  constructor(connection, table, query, equal) {
    this.connection = connection;
    this.table = table;
    this.query = query;
    this.equal = equal;
  }

  /** @param {(rows: Row[]) => void} listener */
  subscribe(listener) {
    const own = (/** @type {Row[]} */ rows) => listener(rows);
    if (this.listeners.add(own).size === 1) {
      this.stopped = new AbortController();
      this.connection.shapes.add(this);
      const signal = AbortSignal.any([this.stopped.signal, this.connection.closed.signal]);
      this.follow(signal).catch((error) => signal.aborted || this.connection.report(error));
    }
    if (this.isKnown) notify([own], this.overlaid());
    return () => {
      if (!this.listeners.delete(own) || this.listeners.size > 0) return;
      this.stopped.abort();
      this.connection.shapes.delete(this);
    };
  }

  /** @param {Row} row @param {Schema} schema @returns {any[]} */
  keyValues(row, schema = this.position.schema) {
    const values = [];
    for (const name in schema) if (schema[name].pk_index !== undefined) values[schema[name].pk_index] = row[name];
    return values;
  }

  /** @param {Row} row @param {Schema} [schema] */
  keyOf = (row, schema) => JSON.stringify(this.keyValues(row, schema).map(String));

  /** Returns the writes to this table that the synced rows may lack, oldest first. */
  unsettled() {
    const isOpen = (/** @type {Write} */ { seq = Infinity, outcome, ops }) =>
      seq > this.position.settled && !outcome?.problem && ops.some((op) => isSameTable(op.table, this.table));
    return [...this.connection.writes.values()].filter(isOpen).sort((a, b) => (a.seq ?? 2 ** 53) - (b.seq ?? 2 ** 53));
  }

  overlaid() {
    const { schema } = this.position;
    const shown = new Map(Array.from(this.synced, ([key, { row }]) => [key, row]));
    const wanted = Object.entries(typed(this.equal ?? {}, schema));
    for (const { id, ops, outcome } of this.unsettled()) {
      for (const [index, { op, table, key, values }] of ops.entries()) {
        if (!isSameTable(table, this.table)) continue;
        const given = typed({ ...key, ...values, ...outcome?.result?.keys?.[index] }, schema);
        const parts = this.keyValues(given);
        const name = parts.length > 0 && parts.every((part) => part != null) ? this.keyOf(given) : `${id}/${index}`;
        const before = shown.get(name);
        // Only the gateway can evaluate a condition, so a new row appears at once only in a shape of equal values.
        if (!before && (op !== "insert" || !this.equal)) continue;
        const row = { ...(before ?? mapRow(schema, () => null)), ...given };
        const leaves = wanted.some(([column, value]) => (column in given || !before) && row[column] !== value);
        if (op === "delete" || leaves) shown.delete(name);
        else shown.set(name, row);
      }
    }
    const keyed = Array.from(shown.values(), (row) => ({ row, key: this.keyValues(row) }));
    keyed.sort((a, b) => {
      const at = a.key.findIndex((part, index) => part !== b.key[index]);
      return at < 0 ? 0 : a.key[at] !== null && (b.key[at] === null || a.key[at] < b.key[at]) ? -1 : 1;
    });
    return (this.rows = keyed.map(({ row }) => row));
  }

  show() {
    this.isKnown = true;
    notify(this.listeners, this.overlaid());
  }

  /** @param {AbortSignal} signal */
  async follow(signal) {
    const { connection } = this;
    await connection.opened;
    if (!this.isLoaded) await this.load().catch((error) => connection.report(error));
    this.isLoaded = true;
    if (!this.isKnown && (this.position.offset !== "-1" || this.unsettled().length > 0)) this.show();
    let isStoring = false;
    connection.holding(this.query, signal, async () => {
      isStoring = true;
      if (this.isKnown) this.store(null, []);
      await untilAborted(signal);
    });
    // A snapshot is collected apart from the rows on display, which it replaces when it is complete.
    let { position, synced } = this;
    if (position.offset === "-1") synced = new Map();
    for (let failures = 0, isCurrent = false; !signal.aborted;) {
      const acknowledged = connection.acknowledged;
      /** @type {boolean} */ const isLive = isCurrent && !this.unsettled().some((write) => write.outcome);
      const waiting = (this.waiting = isLive ? new AbortController() : undefined);
      const { offset, handle } = position;
      const mode = new URLSearchParams({ offset, ...(handle && { handle }), [isLive ? "live" : "fresh"]: "true" });
      const reply = await connection.request(
        `shape?${this.query}&${mode}`,
        waiting ? [signal, waiting.signal] : [signal],
      );
      if (signal.aborted || (!reply && waiting?.signal.aborted)) continue;
      if (reply?.status === 200 && Array.isArray(reply.body)) {
        const header = (/** @type {string} */ name) => reply.headers.get(`electric-${name}`);
        const schema = JSON.parse(header("schema") ?? "null") ?? position.schema;
        const changed = this.apply(reply.body, synced, schema);
        isCurrent = header("up-to-date") !== null;
        const settled = isCurrent && !isLive ? acknowledged : position.settled;
        position = { offset: header("offset") ?? "-1", handle: header("handle") ?? "", schema, settled };
        failures = 0;
        if (!isCurrent) continue;
        const isNew = synced !== this.synced;
        Object.assign(this, { position, synced });
        if (isStoring) this.store(isNew ? null : offset, changed);
        if (isNew || !isLive || changed.length > 0) this.show();
        continue;
      }
      isCurrent = false;
      const isRefused = reply !== undefined && [400, 403, 404].includes(reply.status) && reply.body?.code;
      if (isRefused || reply?.status === 409)
        [position, synced] = [{ ...position, offset: "-1", handle: "" }, new Map()];
      if (isRefused) {
        // The user may have lost access to the rows.
        Object.assign(this, { position, synced: new Map() });
        if (isStoring) this.store(null, []);
        if (this.isKnown) this.show();
        connection.report(errorOf(reply.body));
      }
      await pause(failures++, signal, isRefused ? 30_000 : reply?.retryMs);
    }
  }

  /**
   * Returns the keys of the changed rows.
   * @param {any[]} messages @param {Map<string, Synced>} synced @param {Schema} schema
   */
  apply(messages, synced, schema) {
    return messages
      .filter((message) => message.value)
      .map(({ value, headers }) => {
        const row = typed(value, schema);
        const key = this.keyOf(row, schema);
        if (headers.operation === "delete") synced.delete(key);
        else synced.set(key, { row, hash: headers.hash });
        return key;
      });
  }

  storedRange = () => IDBKeyRange.bound([this.query], [this.query, []]);

  async load() {
    const { db, acknowledged } = this.connection;
    this.position = { ...this.position, settled: acknowledged };
    const [position, rows] = !db
      ? []
      : await transact(db, ["shapes", "rows"], (shapes, rows) =>
          Promise.all([resultOf(shapes.get(this.query)), resultOf(rows.getAll(this.storedRange()))]),
        );
    if (this.isLoaded || !position || !rows) return;
    this.position = position;
    this.synced = new Map(rows.map((one) => [this.keyOf(one.row), one]));
  }

  /**
   * Stores the changed rows if the stored shape is at the offset `from`, and otherwise all.
   * @param {string | null} from @param {string[]} changed
   */
  store(from, changed) {
    const { connection, query } = this;
    if (!connection.db) return;
    transact(connection.db, ["shapes", "rows"], async (shapes, rows) => {
      const { position } = this;
      const stored = await resultOf(shapes.get(query));
      const isIncrement = stored?.offset === from && position === this.position;
      if (!isIncrement) rows.delete(this.storedRange());
      for (const key of isIncrement ? changed : this.synced.keys()) {
        if (this.synced.has(key)) rows.put(this.synced.get(key), [query, key]);
        else rows.delete([query, key]);
      }
      shapes.put(this.position, query);
    }).catch((error) => connection.report(error));
  }
}

class Connection {
  /** @type {Set<LiveShape>} */ shapes = new Set();
  /** The pending and recently finished writes of all tabs. @type {Map<string, Write>} */ writes = new Map();
  /** @type {Map<string, (outcome: Outcome) => void>} */ callers = new Map();
  /** The last `change` of each row. @type {Map<string, Promise<unknown>>} */ changes = new Map();
  /** @type {Set<(status: Status) => void>} */ statusListeners = new Set();
  /** @type {Status} */ status = { online: true, pending: 0 };
  /** @type {IDBDatabase | undefined} */ db;
  /** @type {BroadcastChannel | undefined} */ tabs;
  closed = new AbortController();
  client = randomId();
  /** Names a lock that this tab holds, so that others can tell whether it is still open. */ tab = randomId();
  name = "";
  instance = "";
  /** The number of the newest write that is known to have committed. */ acknowledged = 0;
  /** Without IndexedDB, this numbers the writes. */ lastSeq = 0;
  wakeSender = () => {};

  /** @param {string} url @param {Options} options */
  constructor(url, options) {
    this.url = url.replace(/\/+$/, "");
    this.options = options;
    this.user = options.user;
    this.opened = this.open();
    this.opened.then(() => this.holding("", this.closed.signal, () => this.sendAll()));
  }

  async open() {
    for (let failures = 0; this.user === undefined && !this.closed.signal.aborted; failures++) {
      await this.token().then(
        (token) => (this.user = subjectOf(token)),
        () => pause(failures, this.closed.signal),
      );
    }
    this.name = `weft ${this.url} ${this.user}`;
    if (this.options.persist === false || !globalThis.indexedDB || !navigator.locks) return;
    try {
      const opening = indexedDB.open(this.name, 1);
      opening.onupgradeneeded = () => {
        opening.result.createObjectStore("writes", { keyPath: "seq", autoIncrement: true });
        opening.result.createObjectStore("settings").put(this.client, "client");
        for (const store of ["shapes", "rows"]) opening.result.createObjectStore(store);
      };
      const db = await resultOf(opening);
      db.onversionchange = () => this.close();
      this.client = await transact(db, ["settings"], (settings) => resultOf(settings.get("client")));
      this.db = db;
      this.holding(this.tab, this.closed.signal, () => untilAborted(this.closed.signal));
      this.tabs = new BroadcastChannel(this.name);
      this.tabs.onmessage = ({ data }) => this.learn(data);
      this.learn(await this.storedWrites(0));
    } catch (error) {
      this.report(error);
    }
  }

  async token() {
    const { token = "" } = this.options;
    return typeof token === "function" ? token() : token;
  }

  /** @param {unknown} error */
  report(error) {
    if (this.closed.signal.aborted) return;
    notify(
      [this.options.onError ?? console.error],
      error instanceof WeftError ? error : new WeftError("storage", String(error)),
    );
  }

  /**
   * Runs `work` in only one tab at a time.
   * @param {string} role @param {AbortSignal} signal @param {() => Promise<void>} work
   */
  holding(role, signal, work) {
    const ended = this.db
      ? navigator.locks.request(`${this.name} ${role}`, { signal }, async () => signal.aborted || work())
      : work();
    ended.catch((error) => signal.aborted || this.report(error));
  }

  /** @param {Partial<Status>} change */
  setStatus(change) {
    const [before, now] = [this.status, { ...this.status, ...change }];
    if (now.online !== before.online || now.pending !== before.pending)
      notify(this.statusListeners, (this.status = now));
  }

  /**
   * Returns nothing if no response arrives.
   * @param {string} path @param {AbortSignal[]} signals @param {object} [sent]
   */
  async request(path, signals, sent) {
    try {
      const token = await this.token();
      if (token && subjectOf(token) !== this.user) {
        // One user's rows and writes must never be stored or sent as another's.
        this.report(new WeftError("closed", "the token belongs to another user; call connect again"));
        return void this.close();
      }
      const response = await fetch(`${this.url}/${path}`, {
        headers: {
          ...(token && { authorization: `Bearer ${token}` }),
          ...(sent && { "content-type": "application/json" }),
        },
        signal: AbortSignal.any([...signals, AbortSignal.timeout(REQUEST_MS)]),
        ...(sent && { method: "POST", body: JSON.stringify(sent) }),
      });
      const { status, headers } = response;
      const body = headers.get("content-type")?.includes("json") ? await response.json() : undefined;
      this.instance = headers.get("weft-instance") ?? body?.instance ?? this.instance;
      this.setStatus({ online: status < 500 });
      if (status === 401 && body?.code) this.report(errorOf(body));
      return { status, headers, body, retryMs: 1000 * (Number(headers.get("retry-after")) || 0) };
    } catch {
      if (!signals.some((signal) => signal.aborted)) this.setStatus({ online: false });
    }
  }

  /** @param {number} after @param {number} [count] @returns {Promise<Write[]>} */
  async storedWrites(after, count) {
    if (!this.db) return [...this.writes.values()].filter(({ seq = 0 }) => seq > after);
    return transact(this.db, ["writes"], (writes) =>
      resultOf(writes.getAll(IDBKeyRange.lowerBound(after, true), count)),
    );
  }

  /** Stores a write, which numbers it if it is new, and tells all tabs. @param {Write} write */
  async save(write) {
    const seq = !this.db
      ? (write.seq ?? ++this.lastSeq)
      : await transact(this.db, ["writes"], (writes) => {
          if (write.outcome) writes.delete(IDBKeyRange.upperBound(Number(write.seq) - FINISHED_KEPT));
          return resultOf(writes.put(write));
        });
    const saved = [{ ...write, seq: Number(seq) }];
    if (!this.closed.signal.aborted) this.tabs?.postMessage(saved);
    this.learn(saved);
  }

  /** Takes in writes that this tab or another has made or finished. @param {Write[]} writes */
  learn(writes) {
    const news = writes.filter(({ id }) => !this.writes.get(id)?.outcome);
    const visible = news.filter(({ id, outcome }) => outcome || !this.writes.has(id));
    for (const write of news) {
      this.writes.set(write.id, write);
      if (write.outcome?.result) this.acknowledged = Math.max(this.acknowledged, Number(write.seq));
      if (write.outcome) this.callers.get(write.id)?.(write.outcome);
    }
    for (const shape of this.shapes) {
      const own = visible.filter(({ ops }) => ops.some((op) => isSameTable(op.table, shape.table)));
      if (own.some((write) => write.outcome?.result)) shape.waiting?.abort();
      if (shape.isLoaded && own.some((write) => shape.isKnown || !write.outcome)) shape.show();
    }
    const finished = [...this.writes.values()].filter((write) => write.outcome);
    const shown = new Set([...this.shapes].flatMap((shape) => shape.unsettled()));
    for (const write of finished.slice(0, -FINISHED_KEPT)) if (!shown.has(write)) this.writes.delete(write.id);
    this.setStatus({ pending: [...this.writes.values()].filter((write) => !write.outcome).length });
    this.wakeSender();
  }

  /** @param {Operation[]} ops @returns {Promise<WriteResult>} */
  async submit(ops) {
    if (this.closed.signal.aborted) throw closedError();
    if (this.status.pending >= PENDING_MAX) throw new WeftError("limited", `${PENDING_MAX} writes are waiting already`);
    const write = { id: randomId(), tab: this.tab, ops };
    /** @type {Promise<Outcome>} */ const finished = new Promise((resolve) => this.callers.set(write.id, resolve));
    this.learn([write]);
    const fail = (/** @type {unknown} */ error) =>
      this.learn([{ ...write, outcome: { problem: { code: "storage", detail: String(error) } } }]);
    this.opened.then(() => this.save(write)).catch(fail);
    const { result = {}, problem } = await finished.finally(() => this.callers.delete(write.id));
    if (problem) throw errorOf({ ...problem, ops });
    return result;
  }

  /** Sends the writes of all tabs, one at a time. */
  async sendAll() {
    const { signal } = this.closed;
    // The previous sender may have been closed before it could tell the other tabs.
    this.tabs?.postMessage(await this.storedWrites(0));
    for (let done = 0; !signal.aborted;) {
      const woken = new Promise((resolve) => (this.wakeSender = () => resolve(undefined)));
      try {
        const [write] = await this.storedWrites(done, 1);
        if (!write) await woken;
        else if (write.outcome) this.learn([write]);
        else {
          const outcome = await this.deliver(write);
          if (outcome.problem && !(await this.isAwaited(write)))
            this.report(errorOf({ ...outcome.problem, ops: write.ops }));
          await this.save({ ...write, outcome });
        }
        done = write?.seq ?? done;
      } catch (error) {
        this.report(error);
        await pause(10, signal);
      }
    }
  }

  /** Returns whether the tab that made the write still waits for its outcome. @param {Write} write */
  async isAwaited({ tab }) {
    return tab === this.tab || (await navigator.locks.query()).held?.some(({ name }) => name === `${this.name} ${tab}`);
  }

  /** Repeats a write until its outcome is known. @param {Write} write @returns {Promise<Outcome>} */
  async deliver(write) {
    const {
      client,
      closed: { signal },
      options: { send },
    } = this;
    const { seq = 0, ops } = write;
    const uncertain = { problem: { code: "uncertain", detail: "the write may or may not have been applied" } };
    for (let failures = 0, retryMs = 0; !signal.aborted; await pause(failures++, signal, retryMs)) {
      if (send) {
        try {
          return { result: (await send({ client, seq, ops })) ?? {} };
        } catch (error) {
          if (error instanceof WeftError)
            return { problem: { ...error.details, code: error.code, detail: error.message } };
          continue;
        }
      }
      // After an attempt without an answer, only the instance that it named can know the outcome.
      const isRepeated = write.sentAt !== undefined;
      if (isRepeated && Date.now() - Number(write.sentAt) > REMEMBERED_MS) return uncertain;
      if (!isRepeated && this.instance)
        await this.save((write = { ...write, instance: this.instance, sentAt: Date.now() }));
      const reply = await this.request("write", [signal], { client, seq, instance: write.instance ?? "", ops });
      const code = reply?.status === 413 ? "too_large" : reply?.body?.code;
      retryMs = reply?.retryMs ?? 0;
      if (reply?.status === 200 && reply.body?.keys) return { result: reply.body };
      if (code === "superseded" || (code === "wrong_instance" && isRepeated)) return uncertain;
      if (!code || code === "unavailable") continue;
      if (!["wrong_instance", "unauthorized", "limited"].includes(code)) return { problem: { ...reply?.body, code } };
      if (!isRepeated) await this.save((write = { ...write, instance: undefined, sentAt: undefined }));
    }
    throw closedError();
  }

  /** @param {string} table @param {Row | string} filter @param {unknown[]} params */
  shape(table, filter = {}, params = []) {
    const equal =
      typeof filter === "string"
        ? undefined
        : Object.fromEntries(Object.entries(filter).map(([name, value]) => [name, toWire(value)]));
    const values = equal ? [] : params.map(toWire);
    const test = (/** @type {[string, WireValue]} */ [name, value]) =>
      `"${name.replaceAll('"', '""')}" ${value === null ? "IS NULL" : `= $${values.push(value)}`}`;
    const where = equal ? Object.entries(equal).map(test).join(" AND ") : String(filter);
    const query = new URLSearchParams({ table, ...(where && { where }) });
    values.forEach((value, index) => query.set(`params[${index + 1}]`, String(value)));
    return new LiveShape(this, table, String(query), equal);
  }

  /** Returns a row as the gateway last reported it, with its hash. @param {string} table @param {Row} key */
  async current(table, key) {
    const find = (/** @type {LiveShape} */ shape) => {
      const found = isSameTable(shape.table, table) && shape.synced.get(shape.keyOf(typed(key, shape.position.schema)));
      return found ? [{ ...found, schema: shape.position.schema }] : [];
    };
    const [known] = [...this.shapes].flatMap(find);
    if (known) return known;
    const { signal } = this.closed;
    for (let failures = 0; !signal.aborted; await pause(failures++, signal)) {
      const reply = await this.request(`shape?${this.shape(table, key).query}&offset=-1`, [signal]);
      if (reply && [400, 403, 404].includes(reply.status) && reply.body?.code) throw errorOf(reply.body);
      if (reply?.status !== 200) continue;
      const schema = JSON.parse(reply.headers.get("electric-schema") ?? "{}");
      const message = reply.body.findLast((/** @type {any} */ one) => one.value);
      if (!message?.headers.hash || message.headers.operation === "delete")
        throw new WeftError("not_found", "the row does not exist");
      return { row: typed(message.value, schema), hash: String(message.headers.hash), schema };
    }
    throw closedError();
  }

  /** @param {string} table @param {Row} key @param {(row: any) => Row} compute */
  async compareAndSet(table, key, compute) {
    await this.opened;
    let { row, hash, schema } = await this.current(table, key);
    for (let tries = 1; ; tries++) {
      const values = mapRow(compute(structuredClone(row)), toWire);
      try {
        return await this.submit([{ op: "update", table, key, values, if_hash: hash }]);
      } catch (error) {
        if (!(error instanceof WeftError) || error.code !== "stale" || tries === CHANGE_TRIES) throw error;
        // The answer to a repeated request has no row. The next try then fails too, and gets one.
        if (error.details.row) [row, hash] = [typed(error.details.row, schema), error.details.hash];
      }
    }
  }

  async close({ erase = false } = {}) {
    this.closed.abort();
    this.wakeSender();
    for (const resolve of this.callers.values())
      resolve({ problem: { code: "closed", detail: "the connection was closed" } });
    await this.opened;
    this.tabs?.close();
    this.db?.close();
    if (erase && globalThis.indexedDB) await resultOf(indexedDB.deleteDatabase(this.name));
  }
}

/** @param {string} url @param {Options} options @returns {Database} */
export function connect(url, options = {}) {
  const connection = new Connection(url, options);
  return {
    /** @type {(table: string, filter?: Row | string, params?: unknown[]) => any} */
    shape: (table, filter, params) => connection.shape(table, filter, params),
    async write(build) {
      /** @type {Operation[]} */ const ops = [];
      /** @type {unknown} */ const returned = build({
        insert: (table, values) => void ops.push({ op: "insert", table, values: mapRow(values, toWire) }),
        update: (table, key, values) =>
          void ops.push({ op: "update", table, key: mapRow(key, toWire), values: mapRow(values, toWire) }),
        delete: (table, key) => void ops.push({ op: "delete", table, key: mapRow(key, toWire) }),
      });
      if (returned instanceof Promise)
        throw new WeftError("invalid", "the function of a write must not be asynchronous");
      return ops.length > 0 ? connection.submit(ops) : { keys: [] };
    },
    change(table, key, compute) {
      // Changes of one row take turns, so that they do not use up each other's tries.
      const [wire, { changes }] = [mapRow(key, toWire), connection];
      const name = JSON.stringify([table, wire]);
      const changed = Promise.resolve(changes.get(name)).then(() => connection.compareAndSet(table, wire, compute));
      const ended = changed.catch(() => {}).then(() => void (changes.get(name) === ended && changes.delete(name)));
      changes.set(name, ended);
      return changed;
    },
    get status() {
      return connection.status;
    },
    onStatus(listener) {
      connection.statusListeners.add(listener);
      notify([listener], connection.status);
      return () => void connection.statusListeners.delete(listener);
    },
    close: (options) => connection.close(options),
  };
}
