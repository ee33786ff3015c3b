/** A row by its column names. BIGINT is a `bigint`, JSON is parsed, and DECIMAL, dates and binary are text. */
export type Row = Record<string, any>;

/** A value as it is sent to the gateway. */
export type WireValue = string | number | boolean | null;

/** One step of a write, in the format of `POST /v1/apps/APP/write`. */
export interface Operation {
  op: "insert" | "update" | "delete";
  table: string;
  key?: Record<string, WireValue>;
  values?: Record<string, WireValue>;
  if_hash?: string;
}

export interface WriteResult {
  /** The sequence number of the transaction's GTID, if it changed a row. */
  txid?: number;
  /** The primary key of each operation's row, as text. It includes AUTO_INCREMENT values. */
  keys?: Record<string, string>[];
}

/** Collects the operations of one write. */
export interface Transaction {
  insert(table: string, values: Row): void;
  update(table: string, key: Row, values: Row): void;
  delete(table: string, key: Row): void;
}

export interface Options {
  /** The user's JSON Web Token. A function is called for every request, so it should cache its result. */
  token?: string | (() => string | Promise<string>);
  /** The token's `sub` claim. With it, stored rows open even if `token` fails because the device is offline. */
  user?: string;
  /** With `false`, nothing is stored in IndexedDB. */
  persist?: boolean;
  /**
   * Sends each write to your own API instead of the gateway. Throw a `WeftError` to reject the write. After any
   * other error it is sent again with the same `client` and `seq`.
   */
  send?: (write: { client: string; seq: number; ops: Operation[] }) => Promise<WriteResult | void>;
  /** Receives errors that no caller waits for. By default they go to the console. */
  onError?: (error: WeftError) => void;
}

export interface Status {
  /** Whether the gateway answered the last request. */
  online: boolean;
  /** The number of writes that have no outcome yet. */
  pending: number;
}

/** The rows of one table that match a condition, including the effect of pending writes. */
export interface Shape<T = Row> {
  /** The current rows, in the order of their primary keys. Do not modify them. */
  readonly rows: T[];
  /** Calls `listener` once rows are known, and after every change. Returns a function that unsubscribes. */
  subscribe(listener: (rows: T[]) => void): () => void;
}

export interface Database {
  /** Selects the rows whose columns have these values. A shape is kept current while it has listeners. */
  shape<T = Row>(table: string, equal?: Row): Shape<T>;
  /** Selects the rows that match a condition with the placeholders `$1`, `$2` and so on. */
  shape<T = Row>(table: string, where: string, params?: unknown[]): Shape<T>;
  /** Shows the operations at once, and commits them as one transaction. `build` must not be asynchronous. */
  write(build: (transaction: Transaction) => void): Promise<WriteResult>;
  /** Sets the values that `compute` returns, unless the row has changed meanwhile. It tries up to 20 times. */
  change<T = Row>(table: string, key: Row, compute: (row: T) => Partial<T>): Promise<WriteResult>;
  readonly status: Status;
  /** Calls `listener` now and whenever the status changes. Returns a function that unsubscribes. */
  onStatus(listener: (status: Status) => void): () => void;
  /** Stops all requests. Stored writes are sent after the next `connect`, unless `erase` deletes the user's data. */
  close(options?: { erase?: boolean }): Promise<void>;
}

export class WeftError extends Error {
  constructor(code: string, message: string, details?: Record<string, any>);
  /** A code of the gateway such as `forbidden`, or `uncertain`, `storage` or `closed`. */
  readonly code: string;
  /** The gateway's response. For a write, `ops` has its operations. */
  readonly details: Record<string, any>;
}

/** Connects to an application, such as `https://sync.example/v1/apps/shop`. */
export function connect(url: string, options?: Options): Database;
