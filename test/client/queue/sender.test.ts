/** What a queue's sender stores and reports if responses are lost, or other senders pick its producer id. */
import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { Transport } from "../../../src/client/http/transport.ts";
import { type ClientOptions, type Fetch, PicoClient } from "../../../src/client/index.ts";
import { picoError } from "../../../src/client/pico/errors.ts";
import { QueueRoutes } from "../../../src/client/queue/core/routes.ts";
import { randomProducerNumber } from "../../../src/client/queue/sending/sender.ts";
import { SenderPool } from "../../../src/client/queue/sending/sender-pool.ts";
import { PRODUCER_SLOTS_MIN } from "../../../src/domain/limits.ts";
import { utf8Encoder } from "../../../src/lib/bytes.ts";
import { PICO_HEADERS } from "../../../src/wire/header-names.ts";
import { encodePicoNewRecord } from "../../../src/wire/pico-binary-batch.ts";
import { MemoryNode } from "../../support/memory-node.ts";

let node: MemoryNode;
let direct: PicoClient;
let queueCount = 0;

beforeAll(async () => {
  node = await MemoryNode.start();
  direct = new PicoClient({ url: node.pico });
});

afterAll(() => node[Symbol.asyncDispose]());

async function createQueue(): Promise<string> {
  const name = `queue-${queueCount++}`;
  await direct.queue(name).create();
  return name;
}

async function storedIn(name: string): Promise<string[]> {
  return Array.fromAsync(direct.topic(name).records({ live: "off" }), (record) => record.text());
}

/** Passes the appends to `append`, with their number from 0, and everything else to the node. */
function onAppends(append: (pass: () => Promise<Response>, number: number, producerId: string) => Promise<Response>): Fetch {
  let count = 0;
  return (url, init) => {
    const producerId = init.headers.get(PICO_HEADERS.producerId);
    const pass = () => fetch(url, init);
    return producerId === null ? pass() : append(pass, count++, producerId);
  };
}

async function lose(pass: () => Promise<Response>): Promise<never> {
  await pass();
  throw new TypeError("the connection was reset");
}

/** Returns these fractions, and then the last one for ever. */
function fractions(...values: number[]) {
  return { fraction: () => (values.length > 1 ? values.shift() : values[0]) ?? 0 };
}

function clientWith(seams: NonNullable<ClientOptions["seams"]>, retry: ClientOptions["retry"] = {}): PicoClient {
  return new PicoClient({ url: node.pico, seams, retry: { pauseMsMin: 1, ...retry } });
}

describe("isRetryable", () => {
  const losing = () => clientWith({ fetch: onAppends(lose) }, { attemptsMax: 2 });

  test("is false for a send that may be stored, unless it has an id", async () => {
    const queue = losing().queue(await createQueue());
    const errors = await Promise.all([queue.send("a"), queue.send("b", { id: "b" })].map((sent) => sent.catch((error) => error)));
    expect(errors).toMatchObject([
      { code: "transport", isOutcomeUnknown: true, isRetryable: false, facts: { attempts: 2 } },
      { code: "transport", isOutcomeUnknown: true, isRetryable: true },
    ]);
  });

  test("is true for a send that an outage kept from being stored", async () => {
    const unavailable = async () => Response.json({ error: "unavailable" }, { status: 503, headers: { "retry-after": "0" } });
    const queue = clientWith({ fetch: onAppends(unavailable) }, { attemptsMax: 2 }).queue(await createQueue());
    await expect(queue.send("a")).rejects.toMatchObject({ isOutcomeUnknown: false, isRetryable: true });
  });

  // Only a stream's producer can be resumed with the same stamp.
  test.each([
    ["stream", true],
    ["topic", false],
  ] as const)("for a %s's producer whose records may be stored, is %p for every call", async (kind, isRetryable) => {
    await (kind === "stream" ? direct.stream(kind).create() : direct.topic(kind).create({ partitions: 2 }));
    const producer = losing()[kind](kind).producer({ id: "p" });
    for (const call of [() => producer.append("a"), () => producer.flush(), () => producer.write("b"), () => producer.close()]) {
      await expect(call()).rejects.toMatchObject({ isOutcomeUnknown: true, isRetryable, facts: { attempts: 2 } });
    }
  });
});

test("an aborted send may be stored if an earlier attempt was lost, although the last was rejected", async () => {
  const name = await createQueue();
  const controller = new AbortController();
  const busy = () => Response.json({ error: "capacity_exceeded" }, { status: 429, headers: { "retry-after": "0" } });
  const fetch = onAppends(async (pass, number) => (number === 0 ? lose(pass) : busy()));
  const queue = clientWith({ fetch }, { onPause: ({ failures }) => failures === 2 && controller.abort() }).queue(name);

  await expect(queue.send("a", { signal: controller.signal })).rejects.toMatchObject({ isOutcomeUnknown: true });

  expect(await storedIn(name)).toEqual(['"a"']);
});

test("new clients store every job although Math.random and Date.now are mocked", async () => {
  const name = await createQueue();
  using _random = spyOn(Math, "random").mockReturnValue(0.5);
  using _now = spyOn(Date, "now").mockReturnValue(Date.now());
  for (const value of [0, 1, 2]) await new PicoClient({ url: node.pico }).queue(name).send(value);
  expect(await storedIn(name)).toEqual(["0", "1", "2"]);
});

describe("producer ids", () => {
  const transportWith = (seams: NonNullable<ClientOptions["seams"]>) =>
    new Transport({ url: node.pico, seams, retry: { pauseMsMin: 1 } }, picoError);

  /** Sends `count` jobs as overlapping requests of one Worker do. Each first response is lost once all have been stored. Returns the ids. */
  async function sendFromPool(name: string, count: number, random: ReturnType<typeof fractions>): Promise<string[]> {
    const ids: string[] = [];
    const allStored = Promise.withResolvers<void>();
    let stored = Promise.withResolvers<void>();
    const fetch = onAppends(async (pass, number, producerId) => {
      const response = await pass();
      if (number >= count) return response;
      ids.push(producerId);
      stored.resolve();
      await allStored.promise;
      throw new TypeError("the connection was reset");
    });
    const transport = transportWith({ fetch, random });
    const pool = new SenderPool(transport, new QueueRoutes(transport, name));
    const sends: Promise<string>[] = [];
    for (let value = 0; value < count; value++) {
      stored = Promise.withResolvers();
      sends.push(pool.send(encodePicoNewRecord({ key: null, headers: [], body: utf8Encoder.encode(String(value)) }), null, undefined));
      await stored.promise;
    }
    allStored.resolve();
    await Promise.all(sends);
    return ids;
  }

  test("of all senders leave most of a stream's to other producers", () => {
    expect(randomProducerNumber(transportWith({ random: fractions(1 - Number.EPSILON) }))).toBeLessThan(PRODUCER_SLOTS_MIN / 2);
  });

  test.each([0, 0.25, 0.5])(
    "differ between the requests of a Worker, so that their retries are stored once (random: %d)",
    async (value) => {
      const name = await createQueue();
      const ids = await sendFromPool(name, 5, fractions(value));
      expect([new Set(ids).size, await storedIn(name)]).toEqual([5, ["0", "1", "2", "3", "4"]]);
    },
  );

  test("of two copies of a Worker do not keep meeting if they start alike", async () => {
    const first = await sendFromPool(await createQueue(), 5, fractions(0.5, 0.1));
    const second = await sendFromPool(await createQueue(), 5, fractions(0.5, 0.13));
    expect(first.filter((id) => second.includes(id))).toEqual([]);
  });

  test("are not taken from a sender with a higher epoch, whose retry is then stored once", async () => {
    const name = await createQueue();
    const { clock } = transportWith({}).seams;
    const nowMs = clock.nowMs();
    const stopped = { ...clock, nowMs: () => nowMs };
    const newcomer = clientWith({ clock: stopped, random: fractions(0.5, 0, 0.25) }).queue(name);
    const fetch = onAppends((pass, number) => (number === 0 ? lose(() => pass().finally(() => newcomer.send("b"))) : pass()));

    await clientWith({ clock: stopped, fetch, random: fractions(0.5) })
      .queue(name)
      .send("a");

    expect(await storedIn(name)).toEqual(['"a"', '"b"']);
  });

  test("are taken over by a sender that finds a higher epoch at each one that it tries", async () => {
    const name = await createQueue();
    const behind = { ...transportWith({}).seams.clock, nowMs: () => 0 };
    await clientWith({ random: fractions(0.5) })
      .queue(name)
      .send("a");
    await clientWith({ clock: behind, random: fractions(0.5) })
      .queue(name)
      .send("b");
    expect(await storedIn(name)).toEqual(['"a"', '"b"']);
  });
});
