/** The senders of queues. Two have used the same producer id, and a retry by either must learn where its jobs were stored. */
import { expect } from "bun:test";
import { fetchWithRetry } from "../checkout.ts";
import { call, create, type FixtureNode } from "../fixture/node.ts";
import type { Feature } from "./feature.ts";
import { queueUrl } from "./queues.ts";

const KEYS = ["ant", "bee", "cat", "dog"];
/** The second sender displaces the first. A source forgets a displaced sender only at a later append, so it lasts in a recording. */
const EPOCHS = [1, 2];
const SOURCES = {
  plain: {},
  partitioned: { "pico-partitions": "2" },
  elastic: { "pico-segments": "1..4" },
};

/** Returns what the response says about the place of the jobs. */
async function sendBatch({ pico }: FixtureNode, queue: string, epoch: number): Promise<object> {
  const response = await fetchWithRetry(`${pico}/${queue}?queue=${queue}`, {
    method: "POST",
    headers: {
      "content-type": "application/vnd.picomq.batch+json",
      "pico-producer-id": queue.endsWith("-plain") ? "queue-sender-7" : "pico-append-7-keyed",
      "pico-producer-epoch": String(epoch),
      "pico-producer-seq": "0",
    },
    body: JSON.stringify({ records: KEYS.map((key) => ({ key, body: `${key} ${epoch}` })) }),
  });
  const text = await response.text();
  expect(response.status, text).toBe(200);
  return {
    startSeq: response.headers.get("pico-start-seq"),
    timestamp: response.headers.get("pico-timestamp"),
    body: JSON.parse(text || "null"),
  };
}

export const senders: Feature = {
  async write(node, name) {
    for (const [kind, headers] of Object.entries(SOURCES)) {
      const queue = `${name}-${kind}`;
      await create(`${node.pico}/${queue}`, headers);
      await call("PUT", queueUrl(node, queue), {});
      for (const epoch of EPOCHS) await sendBatch(node, queue, epoch);
    }
    // The new segments inherit the senders, with their positions in the ancestor.
    await call("POST", `${node.pico}/_sys/topics/${name}-elastic`, { split: 0 });
    await sendBatch(node, `${name}-elastic`, 3);
  },

  async read(node, name) {
    const retries: Record<string, object> = {};
    for (const kind of Object.keys(SOURCES)) {
      for (const epoch of EPOCHS) retries[`${kind} ${epoch}`] = await sendBatch(node, `${name}-${kind}`, epoch);
    }
    expect(retries).toMatchObject({ "plain 1": { startSeq: "0" }, "plain 2": { startSeq: String(KEYS.length) } });
    return retries;
  },

  /** A third sender follows, and no retry has stored a job again. */
  async resume(node, name) {
    for (const kind of Object.keys(SOURCES)) {
      await sendBatch(node, `${name}-${kind}`, 3);
      expect(await call("GET", queueUrl(node, `${name}-${kind}`))).toMatchObject({ ready: 3 * KEYS.length });
    }
  },
};
