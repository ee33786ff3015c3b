// Repairs one row that differs: first shows what that would do.

import { ask } from "./api.js";
import { Objection, confirm } from "./dialogs.js";

const AGAIN_MS = 300;

export const keyText = (key) => Object.entries(key).map(([name, value]) => `${name} = ${value}`).join(", ");

/** Has the node run a repair to its end; gives the keys that differed. */
async function run(order) {
  const { id } = await ask("/v1/repairs", { method: "POST", body: order });
  for (;;) {
    const { state, tables, problem } = await ask(`/v1/repairs/${id}`);
    if (state !== "running") {
      const keys = tables.flatMap((table) => table.keys);
      const left = keys.find((one) => (order.apply ? !one.repaired : !one.right));
      const why = problem ?? tables[0]?.problem ?? left?.why ?? (state === "stopped" && "Somebody stopped it.");
      if (why) throw new Objection("Not repaired.", why);
      return keys;
    }
    await new Promise((resolve) => setTimeout(resolve, AGAIN_MS));
  }
}

const deed = (one) => `${keyText(one.key)} is ${one.missing_at.includes(one.right) ? "deleted" : "written"} at ${one.wrong.join(", ")}; ${one.why}`;

/** `done` is called once all sites have the row as `right` has it. */
export function repair({ channel, table, key, right }, done) {
  const order = { channel, table, keys: [keyText(key)], right };
  confirm({
    title: `Repair ${keyText(key)} of ${table}?`,
    text: `All sites get it as ${right} has it, with the rows that hold one of its unique values. What they replace is kept among the conflicts of ${right}.`,
    verb: "Repair it",
    isGrave: true,
    look: async () => {
      const keys = await run(order);
      return keys.length ? keys.map(deed) : ["Nothing: the row is the same at all sites by now."];
    },
    run: async () => {
      await run({ ...order, apply: true });
      done();
    },
  });
}
