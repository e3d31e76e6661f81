/**
 * A consumer process. Appends each batch to a file that all consumers share, so the file has the order of all deliveries.
 *
 *   bun consumer.ts URL GROUP TOPIC FILE SESSION_MS
 */
import { appendFileSync } from "node:fs";
import { PicoClient } from "../../../../src/client/index.ts";
import { CLIENT_OPTIONS } from "../topics/producers.ts";
import type { Entry } from "./delivery-check.ts";

const [url = "", group = "", topic = "", file = "", sessionMs = ""] = process.argv.slice(2);
const stopping = new AbortController();
process.on("SIGTERM", () => stopping.abort());
console.log("started");

const options = { signal: stopping.signal, sessionTimeoutMs: Number(sessionMs), retry: CLIENT_OPTIONS.retry };
try {
  for await (const { unit, records } of new PicoClient({ url, ...CLIENT_OPTIONS }).group(group).consume([topic], options)) {
    const delivered = records.map((record) => ({ seq: record.seq, key: Buffer.from(record.key ?? []).toString(), body: record.text() }));
    appendFileSync(file, `${JSON.stringify({ unit, delivered } satisfies Entry)}\n`);
  }
} catch (error) {
  if (error !== stopping.signal.reason) throw error;
}
