/** A stream forgets a producer only after minutes, so these tests create the stream again and fill it with other producers. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { DurableStreamsClient, PicoClient } from "../../src/client/index.ts";
import { PRODUCER_ID_BYTES_MAX, PRODUCER_SLOT_BYTES, PRODUCER_SLOTS_MIN } from "../../src/domain/limits.ts";
import { mapConcurrently } from "../../src/lib/async/map-concurrently.ts";
import { MemoryNode } from "../support/memory-node.ts";

/** They leave less room than one more of them would need. */
const LONG_IDS = Array.from({ length: PRODUCER_SLOTS_MIN / (PRODUCER_ID_BYTES_MAX / PRODUCER_SLOT_BYTES) }, (_, at) =>
  `${at}`.padEnd(at === 0 ? PRODUCER_ID_BYTES_MAX - PRODUCER_SLOT_BYTES : PRODUCER_ID_BYTES_MAX, "x"),
);
let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

async function replaceProducers(name: string, ids: readonly string[]): Promise<void> {
  const url = node.pico + name;
  await fetch(url, { method: "DELETE" });
  await fetch(url, { method: "PUT", headers: { "content-type": "text/plain" } });
  await mapConcurrently(ids, 64, (id) => {
    const headers = { "pico-producer-id": id, "pico-producer-epoch": "0", "pico-producer-seq": "0", "content-type": "text/plain" };
    return fetch(url, { method: "POST", headers, body: "x" });
  });
}

async function appendAfterReplacing(protocol: string, ids: readonly string[], options: { readonly claim?: boolean }) {
  const name = `/${crypto.randomUUID()}`;
  const client = protocol === "pico" ? new PicoClient({ url: node.pico }) : new DurableStreamsClient({ url: node.durableStreams });
  await replaceProducers(name, []);
  const producer = client.stream(name).producer({ id: "service", ...options });
  await producer.append("first");
  const firstEpoch = producer.epoch;
  await replaceProducers(name, ids);
  await producer.append("second");
  await producer.append("third");
  const { tail } = await new PicoClient({ url: node.pico }).stream(name).head();
  return { appendedCount: tail - ids.length, hasNewEpoch: producer.epoch > firstEpoch };
}

test.concurrent.each([
  ["pico", false],
  ["pico", true],
  ["durable streams", false],
])(
  "a producer that a full stream has forgotten starts its sequence again (%s, claim: %p)",
  async (protocol, claim) => {
    expect(await appendAfterReplacing(protocol, LONG_IDS, { claim })).toEqual({ appendedCount: 2, hasNewEpoch: claim });
  },
  120_000,
);

test.concurrent("a producer still fails if a stream with room does not know it", async () => {
  await expect(appendAfterReplacing("pico", [], {})).rejects.toMatchObject({ code: "bad_request" });
}, 120_000);
