import { afterAll, beforeAll, expect, test } from "bun:test";
import { DurableStreamsClient, PicoClient } from "../../src/client/index.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { expectError } from "./client-suite.ts";

let node: MemoryNode;
let pico: PicoClient;

beforeAll(async () => {
  node = await MemoryNode.start();
  pico = new PicoClient({ url: node.pico });
});
afterAll(() => node[Symbol.asyncDispose]());

const CALLS = {
  stream: (options: object) => pico.stream("/rejected").create(options),
  durable: (options: object) => new DurableStreamsClient({ url: node.durableStreams }).stream("/rejected").create(options),
  topic: (options: object) => pico.topic("/rejected").create(options),
  append: (options: object) => pico.stream("/rejected").append("a", { create: true, ...options }),
  queue: (options: object) => pico.queue("rejected").create(options),
  ensure: (options: object) => pico.queue("rejected").ensure(options),
};

test.each<[keyof typeof CALLS, object, string]>([
  ["stream", { partitions: 4 }, "client.topic(name)"],
  ["stream", { segments: { min: 1, max: 4 } }, "client.topic(name)"],
  ["stream", { splitAfterMs: 5 }, "client.topic(name)"],
  ["stream", { attemptsMax: 3 }, "client.queue(name)"],
  ["stream", { fork: { from: "/a" } }, "DurableStreamsClient"],
  ["stream", { files: "parquet", filesIntervalMs: 1000 }, "updateSettings"],
  ["stream", { columns: [{ name: "a", type: "string" }] }, "updateSettings"],
  ["stream", { ttl: 60 }, 'no option "ttl"; use ttlSeconds'],
  ["durable", { partitions: 4 }, "PicoClient and client.topic(name)"],
  ["durable", { fork: { from: "/a", at: "0" } }, 'fork has no option "at"'],
  ["topic", { partitions: 2, ttlSeconds: 60 }, "client.stream(name)"],
  ["topic", { partitions: 2, close: true }, "client.stream(name)"],
  ["topic", { segments: 2, maxSegments: 8 }, "segments: { min, max }"],
  ["topic", { segments: 2, splitAfterMs: 5 }, "updateSettings"],
  ["topic", { segments: { min: 1, max: 2, initial: 2 } }, 'segments has no option "initial"'],
  ["topic", { partitions: 2, ordered: true }, "client.queue(name)"],
  ["topic", { partitions: 2, retention: 5 }, 'no option "retention"'],
  ["append", { partitions: 4 }, "client.topic(name)"],
  ["append", { retentionMs: 1000 }, "client.stream(name)"],
  ["queue", { partitions: 4 }, "client.topic(name)"],
  ["queue", { attempts: 4 }, "attempts"],
  ["ensure", { retentionMs: 1000 }, "client.stream(name)"],
])("%s rejects %j, and creates nothing", async (call, options, remedy) => {
  expect((await expectError(CALLS[call](options), "bad_request")).message).toContain(remedy);
  expect((await pico.listPage({ startsWith: "/rejected" })).items).toEqual([]);
  expect(await Array.fromAsync(pico.listQueues())).toEqual([]);
});

test("updateSettings rejects an unknown or misplaced setting", async () => {
  await pico.stream("/updated").create();
  for (const changes of [{ retention: 5 }, { attemptsMax: 3 }, { ttlSeconds: 5 }, { segments: 4 }] as object[]) {
    await expectError(pico.stream("/updated").updateSettings(changes), "bad_request");
    await expectError(pico.topic("/updated").updateSettings(changes), "bad_request");
  }
});

test("create takes the settings that were read from another stream or topic", async () => {
  await pico.stream("/stream").create({ retentionMs: 60_000 });
  await pico.topic("/topic").create({ partitions: 3 });
  const stream = await pico.stream("/stream-copy").create((await pico.stream("/stream").settings()) as object);
  const topic = await pico.topic("/topic-copy").create((await pico.topic("/topic").settings()) as object);
  expect([stream.retentionMs, topic.partitions]).toEqual([60_000, 3]);
});

test("an append that creates its stream may name the content type that the stream gets anyway", async () => {
  const stream = pico.stream("/typed-by-append");
  await stream.appendJson({ a: 1 }, { create: true, contentType: "application/json" } as object);
  expect((await stream.head())?.contentType).toBe("application/json");
  await expectError(stream.append("a", { create: true, contentType: "text/plain" } as object), "bad_request");
});
