// Publishes the lines of standard input, and prints the id of each one when it is durable.
// A line is a GeoJSON feature, or {"id": "…", "deleted": true}.
// Usage: node producer.mjs [--timeout SECONDS] URL...
import { randomUUID } from "node:crypto";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";

const { values, positionals: listeners } = parseArgs({ options: { timeout: { type: "string" } }, allowPositionals: true });
const timeout = 1000 * (values.timeout ?? 30); // longer than --listen-timeout
const token = process.env.GEOCLAIM_LISTEN_TOKEN;
let current = 0;

/** Returns when the change is durable, and throws if it is refused. Without a body, it deletes the feature. */
async function publish(id, body) {
  const headers = new Headers({
    "ce-specversion": "1.0",
    "ce-source": "/producer",
    "ce-id": randomUUID(), // the same in each attempt
    "ce-type": body ? "geoclaim.feature.upsert" : "geoclaim.feature.deleted",
    "ce-subject": encodeURIComponent(id),
    "content-type": "application/geo+json",
    ...(token && { authorization: `Bearer ${token}` }),
  });
  for (;;) {
    const url = new URL(listeners[current]);
    const { status, text } = await fetch(url, { method: "POST", headers, body, signal: AbortSignal.timeout(timeout) })
      .then(async (answer) => ({ status: answer.status, text: (await answer.text()).trim() }))
      .catch((error) => ({ status: 0, text: String(error.cause ?? error) }));
    if (status === 204) return;

    const failure = `cannot publish ${id} at ${url}: ${status || "no answer"}: ${text}`;
    const mayPass = status === 0 || status === 408 || status === 429 || status >= 500;
    if (!mayPass) throw new Error(failure);
    console.error(`${failure}; retrying`);
    current = (current + 1) % listeners.length;
    await sleep(1000);
  }
}

// One change at a time, so that those of a feature keep their order.
for await (const line of createInterface({ input: process.stdin })) {
  try {
    const { id, deleted } = JSON.parse(line);
    if (id == null) throw new Error("cannot publish a line without an id");
    // JavaScript would round a longer number, and so name another feature.
    if (typeof id !== "string" && !Number.isSafeInteger(id)) throw new Error(`cannot use the id ${id}: write it as a string`);
    await publish(id, deleted ? undefined : line);
    console.log(id);
  } catch (error) {
    console.error(error.message);
    process.exitCode = 1;
  }
}
