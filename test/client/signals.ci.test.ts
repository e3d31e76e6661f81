/** Goes through every public method, so that a new one must either take a signal or be listed as one that never waits. */
import { describe, expect, test } from "bun:test";
import * as exported from "../../src/client/index.ts";
import { type CallOptions, DurableStreamsClient, type Fetch, PicoClient } from "../../src/client/index.ts";
import { formatRef, UNKNOWN_ORIGIN } from "../../src/wire/jobs.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { MemoryNode } from "../support/memory-node.ts";

const ADDRESS = "http://127.0.0.1:1";
const REF = formatRef("0", UNKNOWN_ORIGIN);
const PAYLOAD = { url: "/_sys/payloads/a", size: 1, sha256: "", contentType: "text/plain" };

/** Rewrites the arguments of a call. `options` is its last argument without the signal, and `before` has the others. */
type Placement = (before: readonly unknown[], options: object, signal: AbortSignal) => unknown[];

const AS_DECLARED: Placement = (before, options, signal) => [...before, { ...options, signal }];

const MISPLACEMENTS: Record<string, Placement> = {
  "in place of the options": (before, options, signal) => [...before, ...(Object.keys(options).length === 0 ? [] : [options]), signal],
  "after the options": (before, options, signal) => [...before, options, signal],
  "in an object after the options": (before, options, signal) => [...before, options, { signal }],
  "in the object before the options": (before, options, signal) => {
    const last = before.at(-1);
    if (typeof last !== "object" || last?.constructor !== Object) return AS_DECLARED(before, options, signal);
    return [...before.slice(0, -1), { ...last, signal }, options];
  },
};

/** Returns a handle whose methods get their signal where `placement` puts it. */
function placing<Handle extends object>(placement: Placement, handle: Handle): Handle {
  return new Proxy(handle, {
    get(target, name) {
      return (...given: unknown[]) => {
        const { signal, ...options }: CallOptions = Object(given.at(-1));
        const placed = signal === undefined ? given : placement(given.slice(0, -1), options, signal);
        return Reflect.apply(Reflect.get(target, name) as () => unknown, target, placed);
      };
    },
  });
}

/** Each entry makes a call with these options. A class's name is followed by its method's. */
function waitingCalls(fetch: Fetch, options: CallOptions, placement = AS_DECLARED): Record<string, () => Promise<unknown>> {
  const open = <Handle extends object>(handle: Handle) => placing(placement, handle);
  const pico = open(new PicoClient({ url: ADDRESS, seams: { fetch } }));
  const durable = open(new DurableStreamsClient({ url: ADDRESS, seams: { fetch } }));
  const stream = open(pico.stream("/s"));
  const bytes = open(durable.stream("/s"));
  const topic = open(pico.topic("/t"));
  const group = open(pico.group("g"));
  const queue = open(pico.queue("q"));
  const job = open(queue.job(REF));
  const relay = open(pico.relay("/r"));
  const download = open(pico.payload(PAYLOAD));
  const producers = {
    Producer: open(stream.producer({ id: "p", queueRecordsMax: 1 })),
    TopicProducer: open(topic.producer({ id: "p", queueRecordsMax: 1 })),
  };
  const calls: Record<string, () => Promise<unknown>> = {
    "PicoClient.signedPayloadUrl": () => pico.signedPayloadUrl(PAYLOAD, options),
    "PicoClient.identity": () => pico.identity(options),
    "DurableStreamsClient.identity": () => durable.identity(options),
    "PicoClient.list": () => pico.list(options).next(),
    "PicoClient.listPage": () => pico.listPage(options),
    "PicoClient.listGroups": () => pico.listGroups(options).next(),
    "PicoClient.listQueues": () => pico.listQueues(options).next(),
    "PicoClient.payload": () => pico.payload(PAYLOAD, options).bytes(),
    "PicoStream.trim": () => stream.trim(1, options),
    "PicoTopic.create": () => topic.create({ partitions: 2, ...options }),
    "PicoTopic.describe": () => topic.describe(options),
    "PicoTopic.split": () => topic.split(0, options),
    "PicoTopic.merge": () => topic.merge(0, 1, options),
    "PicoTopic.ensure": () => topic.ensure({ partitions: 2, ...options }),
    "PicoStream.ensure": () => stream.ensure(options),
    "DurableStream.ensure": () => bytes.ensure(options),
    "PicoStream.create": () => stream.create(options),
    "DurableStream.create": () => bytes.create(options),
    "DurableStream.messageProducer": () => bytes.messageProducer({ id: "p", ...options }).append("a"),
    "PicoGroup.consume": () => group.consume("/s", options).next(),
    "PicoGroup.describe": () => group.describe(options),
    "PicoGroup.offsets": () => group.offsets(options),
    "PicoGroup.commit": () => group.commit({ "/s": 1 }, options),
    "PicoGroup.reset": () => group.reset({ to: "start", ...options }),
    "PicoGroup.deleteOffsets": () => group.deleteOffsets("/s", options),
    "PicoGroup.delete": () => group.delete(options),
    "PicoQueue.updateSettings": () => queue.updateSettings({}, options),
    "PicoQueue.send": () => queue.send({ id: 1 }, options),
    "PicoQueue.schedule": () => queue.schedule("s", 1, { everyMs: 1000, ...options }),
    "PicoQueue.runSchedule": () => queue.runSchedule("s", options),
    "PicoQueue.unschedule": () => queue.unschedule("s", options),
    "PicoQueue.settle": () => queue.settle({ ack: ["r"] }, options),
    "PicoJob.signal": () => job.signal("approval", { by: 7 }, options),
    "PicoRelay.start": () => relay.start(() => new ReadableStream(), options),
    "PicoRelay.resume": () => relay.resume(options),
    "PicoRelay.stop": () => relay.stop(options),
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
    calls[`${name}.appendJson`] = () => handle.appendJson({ id: 1 }, options);
    for (const method of ["producer", "jsonProducer"] as const) {
      calls[`${name}.${method}`] = () => handle[method]({ id: "p", ...options }).append("a");
    }
    calls[`${name}.follow`] = () => handle.follow(options).next();
  }
  for (const [name, handle] of Object.entries({ PicoStream: stream, PicoTopic: topic })) {
    calls[`${name}.appendPayload`] = () => handle.appendPayload(new Uint8Array(1), options);
    calls[`${name}.erase`] = () => handle.erase(["k"], options);
    calls[`${name}.erasureStatus`] = () => handle.erasureStatus(options);
    for (const method of ["records", "latest"] as const) calls[`${name}.${method}`] = () => handle[method](options).next();
  }
  for (const method of ["create", "ensure", "describe", "keys", "receive", "redrive", "purge", "delete"] as const) {
    calls[`PicoQueue.${method}`] = () => queue[method](options);
  }
  for (const method of ["jobs", "schedules", "deadLetters", "finishedJobs"] as const) {
    calls[`PicoQueue.${method}`] = () => queue[method](options).next();
  }
  for (const method of [
    "describe",
    "cancel",
    "retry",
    "retryAndDescribe",
    "redrive",
    "rerun",
    "result",
    "outputStream",
    "steps",
  ] as const) {
    calls[`PicoJob.${method}`] = () => job[method](options);
  }
  calls["PicoQueue.discardResults"] = () => queue.discardResults({ before: 0, ...options });
  calls["PicoQueue.pauseKey"] = () => queue.pauseKey("a", 1000, options);
  calls["PicoQueue.resumeKey"] = () => queue.resumeKey("a", options);
  calls["PicoQueue.withhold"] = () => queue.withhold({ id: "a", refs: [] }, options);
  calls["PicoQueue.releaseWithheld"] = () => queue.releaseWithheld("a", options);
  calls["PicoQueue.findAbandoned"] = () => queue.findAbandoned([REF], options);
  calls["PicoJob.findRef"] = () => open(queue.job({ id: "a" })).findRef(options);
  calls["PicoJob.describeKeptEnding"] = () => open(queue.job({ id: "a" })).describeKeptEnding(options);
  calls["PicoJob.sendSignal"] = () => job.sendSignal("approval", null, options);
  calls["PicoJob.timeOut"] = () => job.timeOut("approval", options);
  calls["PicoQueue.changeJobs"] = () => queue.changeJobs({ route: "/cancels", requests: [{ ref: REF }], onUnknownOutcome() {} }, options);
  calls["PicoQueue.jobPages"] = () => queue.jobPages(options).next();
  calls["PicoQueue.deadLetterPages"] = () => queue.deadLetterPages(options).next();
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
const TESTED_SEPARATELY = ["PicoClient.work", "PicoQueue.work", "PicoQueue.workBatch", "QueueMessage.report"];

/** These end with their delivery's lease, which `queue/steps.ci.test.ts` checks for the first three. */
const BOUND_TO_LEASE = ["step", "sleep", "waitFor", "next", "call", "callEach"].map((method) => `QueueMessage.${method}`);

const NEVER_WAITING = [
  ...["stream", "topic", "group", "queue", "relay"].map((method) => `PicoClient.${method}`),
  "DurableStreamsClient.stream",
  "PicoTopic.segment",
  "PicoTopic.partition",
  "PicoQueue.job",
  "PicoQueue.linkForChildren",
  ...["PicoStream", "PicoTopic", "PicoQueue"].map((name) => `${name}.outboxStatement`),
  "PicoQueue.outboxBatchStatement",
  "PicoJob.relative",
  "PicoJob.sibling",
  "QueueMessage.defer",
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
  const known = [...names, ...TESTED_SEPARATELY, ...BOUND_TO_LEASE, ...NEVER_WAITING];
  expect(publicMethods().filter((name) => !known.includes(name) && !DECODERS.test(name))).toEqual([]);
});

describe.each(names)("%s", (name) => {
  async function expectAbort(fetch: Fetch, signal: AbortSignal, placement = AS_DECLARED): Promise<void> {
    const error = await waitingCalls(fetch, { signal }, placement)
      [name]?.()
      .catch((reason: unknown) => reason);
    expect(error).toBe(signal.reason);
    expect(error).toMatchObject({ name: "AbortError", address: ADDRESS });
    const { message, isOutcomeUnknown } = error as Error & exported.AbortFacts;
    expect(isOutcomeUnknown).toBeBoolean();
    const stored = isOutcomeUnknown ? "something may have been stored" : "nothing was stored";
    expect(message).toContain(`${ADDRESS}; ${name.endsWith(".result") ? "the job goes on" : stored}`);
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

  test("refuses a controller as its signal", async () => {
    const call = waitingCalls(
      silentFetch(() => {}),
      { signal: new AbortController() as unknown as AbortSignal },
    )[name];
    await expect(Promise.try(() => call?.())).rejects.toThrow("pass an AbortSignal");
  });

  test.each(Object.entries(MISPLACEMENTS))("honours a signal %s", async (_place, placement) => {
    const fetch: Fetch = async () => new Response(null, { status: 400 });
    await expectAbort(fetch, AbortSignal.abort(), placement);
  });
});

const PLACEMENTS = Object.entries({ "in the options": AS_DECLARED, ...MISPLACEMENTS });

test("a signal among settings is neither sent nor removed from the caller's object", async () => {
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  const changes = { attemptsMax: 7, signal: new AbortController().signal };
  await client.queue("q").create();
  expect((await client.queue("q").updateSettings(changes)).attemptsMax).toBe(7);
  expect(changes.signal).toBeInstanceOf(AbortSignal);
});

test("a member of a job that is only named signal is stored", async () => {
  await using node = await MemoryNode.start();
  const queue = new PicoClient({ url: node.pico }).queue("q");
  await queue.create();
  await queue.send({ signal: "SIGTERM" });
  expect((await queue.receive())[0]?.json()).toEqual({ signal: "SIGTERM" });
});

test.each(["write", "read"])("a shared reason says that a write may be stored, if the %s starts first", async (first) => {
  const controller = new AbortController();
  const { signal } = controller;
  let requests = 0;
  const fetch = silentFetch(() => {
    if (++requests === 2) controller.abort();
  });
  const stream = new PicoClient({ url: ADDRESS, seams: { fetch } }).stream("/s");
  const calls = [() => stream.append("a", { signal }), () => stream.read({ signal })];
  await Promise.allSettled((first === "write" ? calls : calls.toReversed()).map((call) => call()));
  // This call sends nothing, and is the last to explain the reason.
  await expect(stream.head({ signal })).rejects.toBe(signal.reason);
  expect(signal.reason.isOutcomeUnknown).toBe(true);
  expect(signal.reason.message).toEndWith("something may have been stored or changed");
});

test("an abort says that a send may be stored, if only an earlier attempt may have stored it", async () => {
  await using node = await MemoryNode.start();
  const controller = new AbortController();
  let writes = 0;
  const flakyFetch: Fetch = (url, init) => {
    if (init.method !== "POST") return fetch(url, init);
    return Promise.reject(Object.assign(new Error("failed"), { code: ++writes === 1 ? "ECONNRESET" : "ECONNREFUSED" }));
  };
  const retry = { onPause: () => writes === 2 && controller.abort() };
  const queue = new PicoClient({ url: node.pico, seams: { fetch: flakyFetch }, retry }).queue("q");
  await queue.create();
  await expect(queue.send(1, { signal: controller.signal })).rejects.toMatchObject({ name: "AbortError", isOutcomeUnknown: true });
});

test("a consumer's last commit that times out names the address", async () => {
  await using node = await MemoryNode.start();
  const clock = new ManualClock();
  const committing = Promise.withResolvers<void>();
  const silentAtCommit: Fetch = (url, init) => (init.method === "PUT" ? silentFetch(committing.resolve) : fetch)(url, init);
  await new PicoClient({ url: node.pico }).stream("/s").create({ body: "a" });
  const group = new PicoClient({ url: node.pico, seams: { fetch: silentAtCommit, clock } }).group("g");
  const batches = group.consume("/s");
  const { value: batch } = await batches.next();
  await Array.fromAsync(batch ?? []);
  const stopped = batches.return().catch((error: unknown) => error);
  await committing.promise;
  await clock.advance(15_000);
  expect(await stopped).toMatchObject({ address: node.pico, isOutcomeUnknown: true });
  expect(String(await stopped)).toMatch(new RegExp(`last commit.*${node.pico}`));
});

test("either of two signals aborts a call", async () => {
  const queue = new PicoClient({ url: ADDRESS, seams: { fetch: silentFetch(() => {}) } }).queue("q");
  const live = { signal: new AbortController().signal };
  const aborted = { signal: AbortSignal.abort() };
  await expect(queue.updateSettings({ attemptsMax: 1, ...live }, aborted)).rejects.toBe(aborted.signal.reason);
  await expect(queue.updateSettings({ attemptsMax: 1, ...aborted }, live)).rejects.toBe(aborted.signal.reason);
});

test.each(PLACEMENTS)("work resolves at an abort while the server is down, with the signal %s", async (_place, placement) => {
  const controller = new AbortController();
  const fetch: Fetch = () => Promise.reject(Object.assign(new Error("refused"), { code: "ECONNREFUSED" }));
  const client = new PicoClient({ url: ADDRESS, seams: { fetch } });
  const options = { signal: controller.signal, onError: () => controller.abort() };
  const queue = placing(placement, client.queue("q"));
  const workers = [
    queue.work(() => {}, options),
    queue.workBatch(() => {}, options),
    placing(placement, client).work(["a", "b"], () => {}, options),
  ];
  expect(await Promise.all(workers)).toEqual([undefined, undefined, undefined]);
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

test.each(PLACEMENTS)("a signal %s ends the wait for a batch's commit, which still takes effect", async (_place, placement) => {
  await using node = await MemoryNode.start();
  const { fetch, signal } = abortingAt(/commit|offsets/);
  const client = new PicoClient({ url: node.pico, seams: { fetch } });
  await client.stream("/s").create({ body: "a" });
  for await (const batch of client.group("g").consume("/s", { live: "off", autoCommit: false })) {
    await expect(placing(placement, batch).commit({ signal })).rejects.toMatchObject({ name: "AbortError", isOutcomeUnknown: true });
  }
  expect(await client.group("g").offsets()).toMatchObject({ "/s": { position: 1 } });
});

test.each(PLACEMENTS)("a signal %s ends the wait for a report, which is still written", async (_place, placement) => {
  await using node = await MemoryNode.start();
  const { fetch, signal } = abortingAt(/output/);
  const queue = new PicoClient({ url: node.pico, seams: { fetch } }).queue("q");
  await queue.create();
  const ref = await queue.send(1, { output: true });
  const report = (message: exported.QueueMessage) => placing(placement, message).report({ percent: 50 }, { signal });
  await queue.work((message) => report(message).catch((error: Error) => error.name), { untilEmpty: true });
  const reports: unknown[] = [];
  expect(await queue.job(ref).result({ onProgress: (value) => reports.push(value) })).toBe("AbortError");
  expect(reports).toEqual([{ percent: 50 }]);
});
