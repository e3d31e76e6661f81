/** Readers of streams whose records are numbers. */
import type { History } from "../history.ts";
import type { Traffic } from "../traffic.ts";

/** The default of `--long-poll-timeout-sec`. */
export const LONG_POLL_MS = 25_000;
/** An idle event stream has a comment this often. */
export const KEEP_ALIVE_MS = 15_000;
/** The wait of a worker's poll, in both clients. */
export const WORKER_POLL_MS = 20_000;

/** Follows the stream that has the history's name, and reads it again at the end. */
export function followStream(traffic: Traffic, history: History, live: "long-poll" | "sse" = "long-poll"): void {
  traffic.inBackground(`the reader of ${history.name}`, async (signal) => {
    for await (const record of traffic.client.stream(history.name).records({ live, signal })) {
      history.deliver(Number(record.text()), String(record.seq));
    }
  });
  readAgainAtTheEnd(traffic, history);
}

/** For the stream or the topic that has the history's name. */
export function readAgainAtTheEnd(traffic: Traffic, history: History): void {
  traffic.atTheEnd(async () => {
    const records = traffic.client.topic(history.name).records({ live: "off" });
    history.checkStored(await Array.fromAsync(records, (record) => Number(record.text())));
  });
}
