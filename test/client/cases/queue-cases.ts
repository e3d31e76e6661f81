/** Work queues: sending, the worker's loop, and the handle's other methods. */
import {
  type ClientClock,
  type Fetch,
  PermanentError,
  PicoClient,
  type PicoQueue,
  type QueueMessage,
  RetryLaterError,
  type SendOptions,
} from "../../../src/client/index.ts";
import { equal, isTrue, matches } from "../../e2e/pico/expect.ts";
import { eventually } from "../../support/eventually.ts";
import { PASS } from "../case-stage.ts";
import { all, type ClientCase, expectError, WAIT_MS_MAX } from "../client-suite.ts";

const QUIET = { onError: () => {} };
const DRAIN = { ...QUIET, untilEmpty: true };
const POLL_MS = 10;
const HOUR_MS = 3_600_000;

function range(count: number): number[] {
  return Array.from({ length: count }, (_, index) => index);
}

function sendAll(queue: PicoQueue, values: readonly unknown[]): Promise<unknown> {
  return Promise.all(values.map((value) => queue.send(value)));
}

async function drain(queue: PicoQueue): Promise<unknown[]> {
  const values: unknown[] = [];
  await queue.work((message) => values.push(message.json()), { ...DRAIN, concurrency: 1000 });
  return values;
}

async function countsOf(queue: PicoQueue): Promise<number[]> {
  const { ready, leased, delayed, dead } = await queue.describe();
  return [ready, leased, delayed, dead];
}

/** A client that reports each request's URL and body before it is sent. */
function watchedClient(url: string, onRequest: (url: string, body: string) => unknown, seams: { clock?: ClientClock } = {}): PicoClient {
  const watched: Fetch = async (target, init) => {
    await onRequest(target, new TextDecoder().decode(init.body));
    return fetch(target, init);
  };
  return new PicoClient({ url, seams: { ...seams, fetch: watched } });
}

export const queueCases: readonly ClientCase[] = [
  {
    name: "queue: concurrent sends share requests, keep their order, and are stored once after a lost response",
    async run({ pico, proxy, name }) {
      equal([(await pico.queue(name).create()).isNew, (await pico.queue(name).create()).isNew], [true, false], "isNew");
      let appendCount = 0;
      const faulty = await proxy("pico", ({ method }) => (method === "POST" && ++appendCount === 1 ? { kind: "lose-answer" } : PASS));
      const client = new PicoClient({ url: faulty.url });
      await Promise.all(range(300).map((value) => client.queue(name).send(value)));
      equal(appendCount, 2, "an append and its retry");
      equal(await drain(pico.queue(name)), range(300), "messages");
      equal(await countsOf(pico.queue(name)), [0, 0, 0, 0], "counts");
    },
  },
  {
    name: "queue: a message that is rejected fails only its own send",
    async run({ pico, proxy, name }) {
      await pico.queue(name).create();
      const gateway = await proxy("pico", ({ body }) => (body.length > 1000 ? { kind: "answer", status: 413 } : PASS));
      const queue = new PicoClient({ url: gateway.url }).queue(name);
      await Promise.all([queue.send(1), expectError(queue.send("x".repeat(1000)), "payload_too_large"), queue.send(2)]);
      const invalid = [{ delay: 5 }, { delayMs: -1 }, { delayMs: 31 * 86_400_000 }, { deliverAt: new Date("no") }, { id: "" }];
      for (const options of invalid) await expectError(queue.send(0, options as SendOptions), "bad_request");
      await expectError(queue.send(undefined), "bad_request");
      await expectError(pico.queue(`${name}/missing`).send(0), "not_found");
      await queue.send(3);
      equal(await drain(pico.queue(name)), [1, 2, 3], "messages");
    },
  },
  {
    name: "queue: senders that draw the same producer id lose nothing, also if the queue is recreated",
    async run({ server, pico, name }) {
      const queue = pico.queue(name);
      await queue.create();
      const senderAt = (fractions: number[]) =>
        new PicoClient({ url: server.picoUrl, seams: { random: { fraction: () => fractions.shift() ?? Math.random() } } }).queue(name);
      // The first number chooses the id, and the second the epoch.
      const [first, second] = [senderAt([0, 0.9]), senderAt([0, 0])];
      for (const value of range(4)) await (value % 2 === 0 ? first : second).send(value);
      equal(await drain(queue), range(4), "messages");
      equal([await queue.delete(), await queue.delete()], [true, false], "deleted");
      await queue.create();
      await second.send(4);
      equal(await drain(queue), [4], "messages of the new queue");
    },
  },
  {
    name: "queue: a message keeps its bytes, key and headers, and can be delayed and deduplicated",
    async run({ pico, name }) {
      await pico.topic(name).create({ partitions: 2 });
      const queue = pico.queue(`${name}/jobs`);
      await queue.create({ source: name.slice(1) });
      await queue.send("later", { delayMs: HOUR_MS });
      const options = { key: "k", headers: [{ name: "h", value: "v" }], id: "one" };
      await Promise.all([queue.send(Uint8Array.of(0xff, 0), options), queue.send("repeat", options)]);
      const [message, ...others] = await queue.receive({ max: 10, waitMs: 10_000 });
      equal(
        [[...(message?.body ?? [])], [...(message?.key ?? [])], message?.headers[0]?.name, others],
        [[0xff, 0], [107], "h", []],
        "message",
      );
      matches(message?.label ?? null, /^[01]:[01]$/, "label");
      const ack = [message?.receipt ?? ""];
      equal([await queue.settle({ ack }), await queue.settle({ ack })], [{ stale: [] }, { stale: ack }], "settled");
      equal(await countsOf(queue), [0, 0, 1, 0], "counts");
      equal([await queue.purge(), await all(pico.listQueues({ prefix: `${name}/` }))], [1, [queue.name]], "purged and listed");
    },
  },
  {
    name: "queue: failures are retried, become dead letters with their errors, and can be redriven",
    async run({ pico, name }) {
      const queue = pico.queue<string>(name);
      await queue.create({ attemptsMax: 2, backoffMs: HOUR_MS });
      await queue.updateSettings({ backoffMs: 0 });
      await sendAll(queue, ["flaky", "broken", "invalid", "limited"]);
      const reported: string[] = [];
      const handle = (message: QueueMessage<string>) => {
        const kind = message.json();
        if (kind === "broken") throw new Error(`attempt ${message.attempt} ${"x".repeat(5000)}`);
        if (kind === "invalid") throw new PermanentError("no", { cause: new Error("user") });
        if (message.attempt === 1) throw kind === "flaky" ? "a string" : new RetryLaterError("slow down", -0.5);
      };
      await queue.work(handle, { untilEmpty: true, concurrency: 4, onError: (_, message) => reported.push(message?.json() ?? "outage") });
      equal(reported.sort(), ["broken", "broken", "flaky", "invalid", "limited"], "reported failures");
      const letters = (await all(queue.deadLetters({ pageSize: 1 }))).map((one) => [
        one.json(),
        one.attempts,
        one.error.split("\n")[0]?.slice(0, 12),
      ]);
      equal(
        letters.sort(),
        [
          ["broken", 2, "attempt 2 xx"],
          ["invalid", 1, "no: user"],
        ],
        "dead letters",
      );
      equal(await queue.redrive(), 2, "redriven");
      equal((await drain(queue)).sort(), ["broken", "invalid"], "messages after the redrive");
    },
  },
  {
    name: "queue: a worker holds only the messages that it runs, and a slow one holds up no other",
    async run({ pico, name }) {
      const queue = pico.queue<number>(name);
      await queue.create();
      await sendAll(queue, range(20));
      const ends = new Map<number, () => void>();
      const stopping = new AbortController();
      const isSlow = (value: number) => value === 0 || value >= 10;
      const handle = (message: QueueMessage<number>) => isSlow(message.json()) && new Promise<void>((end) => ends.set(message.json(), end));
      const working = queue.work(handle, { concurrency: 3, signal: stopping.signal });
      await eventually(() => ends.size === 3, WAIT_MS_MAX);
      equal(
        [[...ends.keys()].sort(), await countsOf(queue)],
        [
          [0, 10, 11],
          [8, 3, 0, 0],
        ],
        "running, and counts",
      );
      stopping.abort();
      for (const end of ends.values()) end();
      await working;
      equal(await countsOf(queue), [8, 0, 0, 0], "counts after the stop");
    },
  },
  {
    name: "queue: a worker that becomes idle waits with all its slots again",
    async run({ server, pico, name }) {
      await pico.queue(name).create();
      await pico.queue(name).send("only");
      const pollSlots: number[] = [];
      const client = watchedClient(server.picoUrl, (_, body) => body.includes('"receiverId"') && pollSlots.push(JSON.parse(body).max));
      const stopping = new AbortController();
      const working = client
        .queue(name)
        .work(() => eventually(() => pollSlots.length === 2, WAIT_MS_MAX), { concurrency: 2, signal: stopping.signal });
      await Promise.race([working, eventually(() => pollSlots.length === 3, WAIT_MS_MAX)]);
      stopping.abort();
      await working;
      equal(pollSlots, [2, 1, 2], "slots of the polls");
    },
  },
  {
    name: "queue: a message that arrives during a stop is released, and keeps its attempts",
    async run({ server, pico, name }) {
      await pico.queue(name).create();
      await pico.queue(name).send("late");
      const stopping = new AbortController();
      const client = watchedClient(server.picoUrl, () => stopping.abort());
      await client.queue(name).work(() => isTrue(false, "the handler does not run"), { signal: stopping.signal });
      equal(
        (await pico.queue(name).receive({ waitMs: 10_000 })).map(({ attempt }) => attempt),
        [1],
        "attempts",
      );
    },
  },
  {
    name: "queue: a running handler's lease is extended, and its signal aborts once the message is gone",
    async run({ server, pico, name }) {
      await pico.queue(name).create();
      await pico.queue(name).send("slow");
      // The lease lasts an hour, which passes only on the worker's clock, and in steps.
      let nowMs = 0;
      const clock: ClientClock = {
        nowMs: () => Date.now(),
        monotonicMs: () => nowMs,
        schedule(delayMs, run) {
          const timer = setTimeout(run, delayMs > HOUR_MS / 20 ? POLL_MS : delayMs);
          return { cancel: () => clearTimeout(timer) };
        },
      };
      let extensionCount = 0;
      const onRequest = async (_: string, body: string) => {
        if (!body.includes('"extend"')) return;
        if (++extensionCount === 4) await pico.queue(name).purge();
        else nowMs += HOUR_MS / 3;
      };
      const stopping = new AbortController();
      let reason = "";
      const handle = async ({ signal }: QueueMessage) => {
        nowMs += HOUR_MS / 3;
        await eventually(() => signal.aborted, WAIT_MS_MAX);
        reason = signal.reason.message;
        stopping.abort();
      };
      await watchedClient(server.picoUrl, onRequest, { clock })
        .queue(name)
        .work(handle, { ...QUIET, leaseMs: HOUR_MS, signal: stopping.signal });
      equal([extensionCount, reason], [4, "the lease was lost"], "extensions, and the reason for the abort");
    },
  },
  {
    name: "queue: a handler that hangs times out, and frees its slot",
    async run({ pico, name }) {
      const queue = pico.queue(name);
      await queue.create({ attemptsMax: 1 });
      await sendAll(queue, ["hangs", "next"]);
      const signals: AbortSignal[] = [];
      await queue.work(({ signal }) => signals.push(signal) === 1 && new Promise(() => {}), { ...DRAIN, timeoutMs: 20 });
      equal(
        signals.map(({ aborted }) => aborted),
        [true, false],
        "aborted",
      );
      equal(
        (await all(queue.deadLetters())).map(({ error }) => error),
        ["the handler timed out after 20 ms"],
        "errors",
      );
    },
  },
  {
    name: "queue: a worker keeps its acknowledgements through an outage, reports it once, and rejects if the queue is deleted",
    async run({ pico, proxy, name }) {
      await pico.queue(name).create();
      await sendAll(pico.queue(name), range(2));
      const faulty = await proxy("pico", (_, index) => (index >= 1 && index <= 3 ? { kind: "answer", status: 502 } : PASS));
      const [handled, reported]: [unknown[], unknown[]] = [[], []];
      const queue = new PicoClient({ url: faulty.url, retry: { pauseMsMin: 1 } }).queue(name);
      const working = queue.work((message) => handled.push(message.json()), { onError: (_, message) => reported.push(message) });
      const failed = expectError(working, "not_found");
      await eventually(async () => (await countsOf(pico.queue(name))).every((count) => count === 0), WAIT_MS_MAX);
      equal([handled, reported], [range(2), [null]], "handled and reported");
      await pico.queue(name).delete();
      await failed;
      await expectError(
        queue.work(() => {}, { concurrency: 0 }),
        "bad_request",
      );
    },
  },
];
