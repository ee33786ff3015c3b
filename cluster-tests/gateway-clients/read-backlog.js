// Measures the time from a write to its client, while a channel applies a backlog to another table.

import { equals, follow } from "./electric.js";
import { ask, finish, input, query, sql, token } from "./support.js";

const client = follow({ table: "todo", columns: ["id"] }, token({ lists: [7] }));
await equals(client, "SELECT id FROM shop.todo");
const [sentAt, latenciesMs] = [new Map(), []];
client.shape.stream.subscribe((messages) => {
  for (const { value } of messages.filter((message) => message.value)) {
    latenciesMs.push(performance.now() - sentAt.get(value.id));
  }
});

await ask("resume");
for (let id = 1; (await query(`SELECT id FROM shop.bulk WHERE id = ${input.rows}`)).length === 0; id++) {
  sentAt.set(id, performance.now());
  await sql(`INSERT INTO shop.todo (id, list_id) VALUES (${id}, 7)`);
  await new Promise((resolve) => setTimeout(resolve, 20));
}
await equals(client, "SELECT id FROM shop.todo");
latenciesMs.sort((a, b) => a - b);
const share = (part) => Math.round(latenciesMs[Math.floor(latenciesMs.length * part)]);
await finish({ writes: latenciesMs.length, medianMs: share(0.5), p99Ms: share(0.99), resets: client.resets });
