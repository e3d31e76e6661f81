/** Goes through every public method, so that a new one must either take a signal or be listed as one that never waits. */
import { describe, expect, test } from "bun:test";
import * as exported from "../../src/client/index.ts";
import { type CallOptions, DurableStreamsClient, type Fetch, PicoClient } from "../../src/client/index.ts";
import { formatRef, UNKNOWN_ORIGIN } from "../../src/wire/jobs.ts";
import { MemoryNode } from "../support/memory-node.ts";

const ADDRESS = "http://127.0.0.1:1";
const REF = formatRef("0", UNKNOWN_ORIGIN);
const PAYLOAD = { url: "/_sys/payloads/a", size: 1, sha256: "", contentType: "text/plain" };

/** Each entry makes a call with these options. A class's name is followed by its method's. */
function waitingCalls(fetch: Fetch, options: CallOptions): Record<string, () => Promise<unknown>> {
  const pico = new PicoClient({ url: ADDRESS, seams: { fetch } });
  const durable = new DurableStreamsClient({ url: ADDRESS, seams: { fetch } });
  const stream = pico.stream("/s");
  const bytes = durable.stream("/s");
  const topic = pico.topic("/t");
  const group = pico.group("g");
  const queue = pico.queue("q");
  const job = queue.job(REF);
  const download = pico.payload(PAYLOAD);
  const producers = {
    Producer: stream.producer({ id: "p", queueRecordsMax: 1 }),
    TopicProducer: topic.producer({ id: "p", queueRecordsMax: 1 }),
  };
  const calls: Record<string, () => Promise<unknown>> = {
    "PicoClient.signedPayloadUrl": () => pico.signedPayloadUrl(PAYLOAD, options),
    "PicoClient.list": () => pico.list(options).next(),
    "PicoClient.listPage": () => pico.listPage(options),
    "PicoClient.listGroups": () => pico.listGroups(options).next(),
    "PicoClient.listQueues": () => pico.listQueues(options).next(),
    "PicoStream.trim": () => stream.trim(1, options),
    "PicoTopic.create": () => topic.create({ partitions: 2, ...options }),
    "PicoTopic.describe": () => topic.describe(options),
    "PicoTopic.split": () => topic.split(0, options),
    "PicoTopic.merge": () => topic.merge(0, 1, options),
    "PicoStream.create": () => stream.create(options),
    "DurableStream.create": () => bytes.create(options),
    "PicoGroup.consume": () => group.consume("/s", options).next(),
    "PicoGroup.describe": () => group.describe(options),
    "PicoGroup.offsets": () => group.offsets(options),
    "PicoGroup.commit": () => group.commit({ "/s": 1 }, options),
    "PicoGroup.reset": () => group.reset({ to: "start", ...options }),
    "PicoGroup.delete": () => group.delete(options),
    "PicoQueue.updateSettings": () => queue.updateSettings({}, options),
    "PicoQueue.send": () => queue.send(1, options),
    "PicoQueue.schedule": () => queue.schedule("s", 1, { everyMs: 1000, ...options }),
    "PicoQueue.unschedule": () => queue.unschedule("s", options),
    "PicoQueue.settle": () => queue.settle({ ack: ["r"] }, options),
    "PayloadDownload.bytes": () => download.bytes(options),
    "PayloadDownload.blob": () => download.blob(options),
    "PayloadDownload.stream": () => download.stream(options).getReader().read(),
  };
  for (const [name, client] of Object.entries({ PicoClient: pico, DurableStreamsClient: durable })) {
    calls[`${name}.sign`] = () => client.sign({ streams: ["/s"], ...options });
    calls[`${name}.signedUrl`] = () => client.signedUrl("/s", options);
  }
  for (const [name, handle] of Object.entries({ PicoStream: stream, DurableStream: bytes, PicoTopic: topic })) {
    for (const method of ["head", "settings", "flushFiles", "close", "read", "delete"] as const) {
      calls[`${name}.${method}`] = () => handle[method](options);
    }
    calls[`${name}.updateSettings`] = () => handle.updateSettings({}, options);
    calls[`${name}.append`] = () => handle.append("a", options);
    calls[`${name}.appendJson`] = () => handle.appendJson(1, options);
    calls[`${name}.follow`] = () => handle.follow(options).next();
  }
  for (const [name, handle] of Object.entries({ PicoStream: stream, PicoTopic: topic })) {
    calls[`${name}.appendPayload`] = () => handle.appendPayload(new Uint8Array(1), options);
    for (const method of ["records", "latest"] as const) calls[`${name}.${method}`] = () => handle[method](options).next();
  }
  for (const method of ["create", "ensure", "describe", "receive", "redrive", "purge", "delete"] as const) {
    calls[`PicoQueue.${method}`] = () => queue[method](options);
  }
  for (const method of ["jobs", "schedules", "deadLetters"] as const) calls[`PicoQueue.${method}`] = () => queue[method](options).next();
  for (const method of ["describe", "cancel", "retry", "result", "outputStream"] as const) {
    calls[`PicoJob.${method}`] = () => job[method](options);
  }
  for (const [name, producer] of Object.entries(producers)) {
    calls[`${name}.append`] = () => producer.append("a", options);
    // The first record fills the queue.
    calls[`${name}.write`] = () => producer.write("a").then(() => producer.write("b", options));
    for (const method of ["flush", "close"] as const)
      calls[`${name}.${method}`] = () => producer.write("a").then(() => producer[method](options));
  }
  return calls;
}

/** These have tests of their own below. */
const TESTED_SEPARATELY = ["PicoClient.work", "PicoQueue.work", "QueueMessage.report"];

const NEVER_WAITING = [
  ...["stream", "topic", "payload", "group", "queue"].map((method) => `PicoClient.${method}`),
  ...["producer", "jsonProducer"].flatMap((method) => [`PicoStream.${method}`, `PicoTopic.${method}`, `DurableStream.${method}`]),
  "DurableStream.messageProducer",
  "DurableStreamsClient.stream",
  "PicoTopic.segment",
  "PicoTopic.partition",
  "PicoQueue.job",
  "StreamError.with",
];
/** The methods of records and pages that only decode what has arrived. */
const DECODERS = /\.(text|json|keyText|header|headerText)$/;

function publicMethods(): string[] {
  const names: string[] = [];
  for (const [name, value] of Object.entries(exported)) {
    let prototype = value.prototype;
    for (; prototype && prototype !== Object.prototype && prototype !== Error.prototype; prototype = Object.getPrototypeOf(prototype)) {
      for (const [member, descriptor] of Object.entries(Object.getOwnPropertyDescriptors(prototype))) {
        if (member !== "constructor" && typeof descriptor.value === "function") names.push(`${name}.${member}`);
      }
    }
  }
  return names;
}

/** Never responds. */
function silentFetch(onRequest: () => void): Fetch {
  return (_url, { signal }) =>
    new Promise((_resolve, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason));
      onRequest();
    });
}

const names = Object.keys(
  waitingCalls(
    silentFetch(() => {}),
    {},
  ),
);

test("every public method takes a signal, or never waits", () => {
  const known = [...names, ...TESTED_SEPARATELY, ...NEVER_WAITING];
  expect(publicMethods().filter((name) => !known.includes(name) && !DECODERS.test(name))).toEqual([]);
});

describe.each(names)("%s", (name) => {
  async function expectAbort(fetch: Fetch, signal: AbortSignal): Promise<void> {
    const error = await waitingCalls(fetch, { signal })
      [name]?.()
      .catch((reason: unknown) => reason);
    expect(error).toBe(signal.reason);
    expect(error).toMatchObject({ name: "AbortError", address: ADDRESS });
    const { message, isOutcomeUnknown } = error as Error & exported.AbortFacts;
    expect(isOutcomeUnknown).toBeBoolean();
    expect(message).toContain(`${ADDRESS}; ${isOutcomeUnknown ? "something may have been stored" : "nothing was stored"}`);
  }

  test("ends at an abort while the server is silent", async () => {
    const controller = new AbortController();
    await expectAbort(
      silentFetch(() => setTimeout(() => controller.abort())),
      controller.signal,
    );
  });

  test("rejects a signal that has aborted already", async () => {
    await expectAbort(
      silentFetch(() => {}),
      AbortSignal.abort(),
    );
  });
});

test("work resolves at an abort while the server is down", async () => {
  const controller = new AbortController();
  const fetch: Fetch = () => Promise.reject(Object.assign(new Error("refused"), { code: "ECONNREFUSED" }));
  const client = new PicoClient({ url: ADDRESS, seams: { fetch } });
  const options = { signal: controller.signal, onError: () => controller.abort() };
  const workers = [client.queue("q").work(() => {}, options), client.work(["a", "b"], () => {}, options)];
  expect(await Promise.all(workers)).toEqual([undefined, undefined]);
});

/** The signal aborts as soon as a write to the path starts. */
function abortingAt(path: RegExp): { readonly fetch: Fetch; readonly signal: AbortSignal } {
  const controller = new AbortController();
  const abortingFetch: Fetch = (url, init) => {
    if (init.method !== "GET" && path.test(url)) controller.abort();
    return fetch(url, init);
  };
  return { fetch: abortingFetch, signal: controller.signal };
}

test("an abort ends the wait for a batch's commit, which still takes effect", async () => {
  await using node = await MemoryNode.start();
  const { fetch, signal } = abortingAt(/commit|offsets/);
  const client = new PicoClient({ url: node.pico, seams: { fetch } });
  await client.stream("/s").create({ body: "a" });
  for await (const batch of client.group("g").consume("/s", { live: "off", autoCommit: false })) {
    await expect(batch.commit({ signal })).rejects.toMatchObject({ name: "AbortError", isOutcomeUnknown: true });
  }
  expect(await client.group("g").offsets()).toMatchObject({ "/s": { position: 1 } });
});

test("an abort ends the wait for a report, which is still written", async () => {
  await using node = await MemoryNode.start();
  const { fetch, signal } = abortingAt(/output/);
  const queue = new PicoClient({ url: node.pico, seams: { fetch } }).queue("q");
  await queue.create();
  const ref = await queue.send(1, { output: true });
  await queue.work((message) => message.report(50, { signal }).catch((error: Error) => error.name), { untilEmpty: true });
  const reports: unknown[] = [];
  expect(await queue.job(ref).result({ onProgress: (value) => reports.push(value) })).toBe("AbortError");
  expect(reports).toEqual([50]);
});
