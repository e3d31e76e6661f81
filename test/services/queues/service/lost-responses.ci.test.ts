/** A send whose response is lost stores its jobs once and returns their references, whatever happens before its retry. */
import { describe, expect, test } from "bun:test";
import { PicoClient, type PicoQueue } from "../../../../src/client/index.ts";
import { DISPLACED_SENDER_MS, DISPLACED_SENDERS_MAX } from "../../../../src/domain/limits.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { streamsOf } from "../../../../src/services/cluster/units.ts";
import { parseRef } from "../../../../src/wire/jobs.ts";
import { noted } from "../../../support/noted-log.ts";
import { PayloadCluster, type PayloadNode } from "../../payloads/payload-cluster.ts";

const VALUES = Array.from({ length: 40 }, (_, value) => value);
const STREAM = {};
const PARTITIONED = { "pico-partitions": "3" };
const ELASTIC = { "pico-segments": "2..8" };
const HIGH_EPOCH = 2 ** 52;

/** Stands in for the network during one append. `deliver` takes the request to the server. */
type Fault = (deliver: () => Promise<Response>) => Promise<Response>;

const RESET = new TypeError("the connection was reset");

class Fixture {
  readonly queue: PicoQueue;
  readonly client: PicoClient;
  /** For the next appends, in order. */
  readonly faults: Fault[] = [];
  producerId = "";
  /** The client would take an error in a fault for one of the network, and retry. */
  readonly #faultErrors: unknown[] = [];

  private constructor(
    readonly cluster: PayloadCluster,
    public node: PayloadNode,
  ) {
    const firstUrl = node.url;
    const send = (url: string, init: RequestInit): Promise<Response> => {
      const deliver = () => fetch(url.replace(firstUrl, this.node.url), { ...init, redirect: "follow" });
      if (!url.includes("?queue=")) return deliver();
      this.producerId = new Headers(init.headers).get("pico-producer-id") ?? "";
      return (this.faults.shift()?.(deliver) ?? deliver()).catch((error: unknown) => {
        if (error !== RESET) this.#faultErrors.push(error);
        throw error;
      });
    };
    this.client = new PicoClient({ url: firstUrl, seams: { fetch: send } });
    this.queue = this.client.queue("jobs");
  }

  static async open(cluster: PayloadCluster, shape: Record<string, string>): Promise<Fixture> {
    const fixture = new Fixture(cluster, await cluster.start(1));
    await fixture.node.create("/jobs", shape);
    await fixture.queue.create();
    return fixture;
  }

  loseResponse(meanwhile: () => Promise<unknown>): void {
    this.faults.push(async (deliver) => {
      await deliver();
      await meanwhile();
      throw RESET;
    });
  }

  /** Sends one batch, and returns its values by their references. Every tenth job has no key. */
  async send(padding = ""): Promise<Map<string, unknown>> {
    const sends = VALUES.map((value) => this.queue.send([value, padding], value % 10 === 0 ? {} : { key: `key-${value}` }));
    const refs = await Promise.all(sends);
    expect([...this.#faultErrors, ...this.faults]).toEqual([]);
    return new Map(refs.map((ref, at) => [ref, VALUES[at]]));
  }

  /** Acknowledges all jobs, and returns those of `send` like that method. */
  async finish(): Promise<Map<string, unknown>> {
    await this.queue.describe();
    const jobs = new Map<string, unknown>();
    for (;;) {
      const messages = await this.queue.receive({ max: 1000, waitMs: 0 });
      if (messages.length === 0) return jobs;
      await this.queue.settle({ ack: messages.map(({ receipt }) => receipt) });
      for (const message of messages) {
        const value = message.json();
        if (Array.isArray(value)) jobs.set(message.ref, value[0]);
      }
    }
  }

  append(path: string, id: string, epoch: number): Promise<Response> {
    const headers = { "pico-producer-id": id, "pico-producer-epoch": String(epoch), "pico-producer-seq": "0", "pico-key": "rival" };
    return fetch(this.node.url + path, { method: "POST", headers, body: "null" });
  }

  /** Another sender takes the producer id, in only one segment if the source has several. */
  async displace(epoch = HIGH_EPOCH): Promise<void> {
    expect((await this.append("/jobs?queue=jobs", this.producerId, epoch)).status).toBe(200);
  }

  async trimAll(): Promise<void> {
    const { metadata, streams } = this.node.core;
    for (const { name } of streamsOf(metadata.view, "/jobs")) await streams.trim(name, BigInt((await streams.head(name)).nextOffset));
  }

  async crash(): Promise<void> {
    this.node = await this.cluster.start(1);
  }

  async grow(): Promise<void> {
    const response = await fetch(`${this.node.url}/_streams/jobs`, { method: "PATCH", body: '{"partitions": 7}' });
    expect(response.status).toBe(200);
  }

  reshape(...segmentIds: number[]): Promise<void> {
    return this.cluster.during(this.node.core.topics.reshape("/jobs", segmentIds));
  }
}

function segmentsOf(jobs: ReadonlyMap<string, unknown>): unknown[] {
  return [...new Set([...jobs.keys()].map((ref) => parseRef(ref)?.segmentId))].sort();
}

describe.each([
  ["a stream", STREAM],
  ["a partitioned topic", PARTITIONED],
  ["an elastic topic", ELASTIC],
])("a send to %s", (_, shape) => {
  test.each(["the WAL", "a data object"])("gets the references of finished jobs from %s, after its id was taken twice", async (place) => {
    await using cluster = new PayloadCluster();
    const fixture = await Fixture.open(cluster, shape);
    let finished = new Map<string, unknown>();
    fixture.loseResponse(async () => {
      await fixture.displace();
      await fixture.displace(HIGH_EPOCH + 1);
      finished = await fixture.finish();
      await fixture.trimAll();
      if (place === "a data object") await fixture.node.core.engine.uploadNow();
      await fixture.crash();
    });

    // With this padding, the append takes several WAL entries.
    const sent = await fixture.send("x".repeat(8000));

    expect(sent).toEqual(finished);
    expect([sent.size, (await fixture.finish()).size]).toEqual([VALUES.length, 0]);
  });

  test("is stored once if its retry goes through another node", async () => {
    await using cluster = new PayloadCluster();
    const fixture = await Fixture.open(cluster, shape);
    fixture.loseResponse(async () => {
      await fixture.displace();
      fixture.node = await cluster.start(2);
    });
    expect(await fixture.send()).toEqual(await fixture.finish());
  });

  test("is stored once if a higher epoch already has its id", async () => {
    await using cluster = new PayloadCluster();
    const fixture = await Fixture.open(cluster, shape);
    fixture.faults.push((deliver) => fixture.displace().then(deliver));
    expect(await fixture.send()).toEqual(await fixture.finish());
  });

  test.each([
    ["/jobs", "queue-sender-1"],
    ["/jobs?queue=jobs", "mailer"],
  ])("at %s by the producer %s is fenced as usual, and its duplicate has no offset", async (path, id) => {
    await using cluster = new PayloadCluster();
    const fixture = await Fixture.open(cluster, shape);
    await fixture.append(path, id, 1);
    expect((await fixture.append(path, id, 1)).headers.get("pico-start-seq")).toBeNull();
    await fixture.append(path, id, 2);
    expect((await fixture.append(path, id, 1)).status).toBe(403);
  });
});

describe.each([
  ["a stream", STREAM, [0]],
  ["a topic", PARTITIONED, [0, 1, 2]],
])("if %s gains partitions", (_, shape, oldPartitions) => {
  test("a retry goes to the old partitions, and the next send to all", async () => {
    await using cluster = new PayloadCluster();
    const fixture = await Fixture.open(cluster, shape);
    fixture.loseResponse(() => fixture.grow());
    const sent = await fixture.send();
    expect(sent).toEqual(await fixture.finish());
    expect(segmentsOf(sent)).toEqual(oldPartitions);
    expect(segmentsOf(await fixture.send())).toHaveLength(7);
  });

  test("a request that a proxy repeats is stored once", async () => {
    await using cluster = new PayloadCluster();
    const fixture = await Fixture.open(cluster, shape);
    fixture.faults.push(async (deliver) => {
      await deliver();
      await fixture.grow();
      return deliver();
    });
    expect(await fixture.send()).toEqual(await fixture.finish());
  });

  test.each([
    ["a reset connection", 60_000, () => Promise.reject(RESET)],
    ["a node's own 503", 0, async () => Response.json({ error: "unavailable" }, { status: 503, headers: { "retry-after": "0" } })],
  ])("a later send goes to all partitions, even after %s", async (_, laterMs, fault) => {
    await using cluster = new PayloadCluster();
    const fixture = await Fixture.open(cluster, shape);
    await fixture.send();
    await fixture.grow();
    if (laterMs > 0) await cluster.skip(laterMs);
    fixture.faults.push(fault);
    expect(segmentsOf(await fixture.send())).toHaveLength(7);
  });

  test("a retry that overtakes the first attempt goes to the old partitions too", async () => {
    await using cluster = new PayloadCluster();
    const fixture = await Fixture.open(cluster, shape);
    const delayed = Promise.withResolvers<() => Promise<Response>>();
    fixture.faults.push(async (deliver) => {
      delayed.resolve(deliver);
      await fixture.grow();
      throw RESET;
    });
    const sent = await fixture.send();
    const deliver = await delayed.promise;
    expect((await deliver()).status).toBe(200);
    expect(sent).toEqual(await fixture.finish());
    expect(segmentsOf(sent)).toEqual(oldPartitions);
  });
});

test("a displaced sender's retry after splits and merges gets references into the sealed segments", async () => {
  await using cluster = new PayloadCluster();
  const fixture = await Fixture.open(cluster, ELASTIC);
  fixture.loseResponse(async () => {
    await fixture.displace();
    await fixture.reshape(0);
    await fixture.reshape(3, 1);
    await fixture.reshape(4);
    await fixture.crash();
  });
  const sent = await fixture.send();
  expect(sent).toEqual(await fixture.finish());
  expect(segmentsOf(sent)).toEqual([0, 1]);
});

test("a topic remembers a sender for long if the higher epoch of its id has not appended since", async () => {
  await using cluster = new PayloadCluster();
  const fixture = await Fixture.open(cluster, PARTITIONED);
  await fixture.send();
  await fixture.displace();
  await fixture.finish();
  fixture.loseResponse(async () => {
    await cluster.skip(2 * DISPLACED_SENDER_MS);
    await fixture.append("/jobs", "mailer", 1);
    await fixture.crash();
  });
  expect(await fixture.send()).toEqual(await fixture.finish());
});

test("a merge keeps the last request of a sender that holds its id in only one of the segments", async () => {
  await using cluster = new PayloadCluster();
  const fixture = await Fixture.open(cluster, ELASTIC);
  await fixture.reshape(0);
  await fixture.reshape(1);
  fixture.loseResponse(async () => {
    await fixture.displace(1);
    await fixture.reshape(2, 3);
    await fixture.reshape(4, 5);
  });
  expect(await fixture.send()).toEqual(await fixture.finish());
});

test("a node warns once if a stream has to forget senders early", async () => {
  await using cluster = new PayloadCluster();
  const { log, lines } = noted();
  cluster.log = log;
  const { streams } = (await Fixture.open(cluster, STREAM)).node.core;
  const records = [{ key: null, headers: [], body: new Uint8Array(1) }];
  const request = { name: "/jobs", records, close: false, matchTail: null, streamSeq: null, mimeType: null };
  let epoch = 0n;
  const send = () =>
    streams.append({ ...request, producer: { producerId: "queue-sender-1", producerEpoch: ++epoch, seq: 0n, isSender: true } });
  const warnings = () => lines.filter(({ text }) => text.includes("senders"));

  await cluster.during(Promise.all(Array.from({ length: DISPLACED_SENDERS_MAX + 1 }, send)));
  expect(warnings()).toEqual([]);
  await cluster.during(send().then(send));
  expect(warnings()).toMatchObject([{ fields: { stream: "/jobs", forgotten: 1 } }]);
});

test("if only one of two segments has stored its part before they merge, the retry adds the other part", async () => {
  await using cluster = new PayloadCluster();
  const fixture = await Fixture.open(cluster, ELASTIC);
  await fixture.reshape(0);
  const { streams, metadata } = fixture.node.core;
  const stalledName = streamsOf(metadata.view, "/jobs").find(({ segment }) => segment?.segmentId === 3)?.name;
  const append = streams.append.bind(streams);
  streams.append = (request) => (request.name === stalledName ? Promise.reject(new PicoError("durability", "stalled")) : append(request));
  fixture.loseResponse(() => fixture.reshape(3, 1));
  fixture.loseResponse(() => fixture.reshape(4));
  const sent = await fixture.send();
  expect(sent).toEqual(await fixture.finish());
  expect(segmentsOf(sent)).toEqual([1, 2, 4]);
});

test.each([
  ["expectedPartitions", "0"],
  ["retryAgeMs", "soon"],
])("%s=%s is rejected", async (name, value) => {
  await using cluster = new PayloadCluster();
  const fixture = await Fixture.open(cluster, PARTITIONED);
  const response = await fixture.append(`/jobs?${name}=${value}`, "mailer", 1);
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(name)]);
});
