// Opens connections with Firebase's unmodified SDK.

import { initializeApp } from "@firebase/app";
import { connectDatabaseEmulator, getDatabase, onValue } from "@firebase/database";

let appCount = 0;

/** Returns a database with a connection of its own to the gateway at `url`. Without a token, it is anonymous. */
export function connect(url, mockUserToken) {
  const { hostname, port } = new URL(url);
  const app = initializeApp({ databaseURL: `ws://${hostname}:${port}?ns=shop` }, `client-${++appCount}`);
  const db = getDatabase(app);
  if (mockUserToken) {
    connectDatabaseEmulator(db, hostname, Number(port), { mockUserToken });
  }
  return db;
}

/** Listens to a query, and records each value that it has, the order of its last keys, and the error that ends it. */
export function watch(query) {
  const seen = { values: [], value: undefined, keys: [], error: null };
  const record = (snapshot) => {
    seen.value = snapshot.val();
    seen.values.push(seen.value);
    seen.keys = [];
    snapshot.forEach((child) => void seen.keys.push(child.key));
  };
  seen.stop = onValue(query, record, (error) => (seen.error = error));
  return seen;
}
