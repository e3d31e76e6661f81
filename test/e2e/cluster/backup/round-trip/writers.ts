/** The load during a backup. Each writer stores the numbers from 0 in order, and goes on after the last one that a restore has kept. */
import { expect } from "bun:test";
import type { Producer } from "kafkajs";
import type { ProducerStamp } from "../../../../../src/client/index.ts";
import { eventually } from "../../../../support/eventually.ts";
import { readTable } from "../../../interop/tables/readers.ts";
import { type Clients, requestJson, upTo, WAIT_MS } from "./clients.ts";

/** Each writer stores this many numbers in a setup before its backup begins. */
export const WRITES_MIN = 12;
const PAUSE_MS_MIN = 50;
/** A pause is this many times as long as the write before it, or the load on a slow machine would starve the backup. */
const PAUSE_FACTOR = 5;
const LEDGERS = ["debits", "credits"] as const;
const COMPACTED_KEYS = 3;

interface Writer {
  create(): Promise<unknown>;
  write(n: number): Promise<unknown>;
  /** Checks that no number is missing or repeated, and returns how many there are. */
  count(): Promise<number>;
}

/** By the name of the writer. */
export type Counts = ReadonlyMap<string, number>;

export class Writers {
  readonly #counts = new Map<string, number>();

  private constructor(private readonly writers: Readonly<Record<string, Writer>>) {}

  static async connect(clients: Clients, s3Endpoint: string): Promise<Writers> {
    return new Writers({
      table: tableWriter(clients, s3Endpoint),
      topic: topicWriter(clients),
      payloads: payloadWriter(clients),
      compacted: compactedWriter(clients),
      transactions: transactionWriter(clients, await clients.producer("ledger")),
      sqs: sqsWriter(clients),
    });
  }

  async create(): Promise<void> {
    for (const writer of Object.values(this.writers)) await writer.create();
  }

  async check(acknowledged: Counts): Promise<void> {
    for (const [name, writer] of Object.entries(this.writers)) {
      const count = await writer.count();
      expect(count, name).toBeGreaterThanOrEqual(acknowledged.get(name) ?? Number.NaN);
      this.#counts.set(name, count);
    }
  }

  /** The function that `work` receives returns what has been acknowledged so far. */
  async runDuring<Result>(work: (acknowledged: () => Counts) => Promise<Result>): Promise<Result> {
    const writers = Object.entries(this.writers);
    for (const _ of upTo(WRITES_MIN)) await Promise.all(writers.map(([name, writer]) => this.#writeNext(name, writer)));
    let isRunning = true;
    const loops = writers.map(async ([name, writer]) => {
      while (isRunning) {
        const startedMs = performance.now();
        await this.#writeNext(name, writer);
        const nextAtMs = performance.now() + PAUSE_FACTOR * (performance.now() - startedMs);
        do await Bun.sleep(PAUSE_MS_MIN);
        while (isRunning && performance.now() < nextAtMs);
      }
    });
    const working = work(() => new Map(this.#counts)).finally(() => {
      isRunning = false;
    });
    await Promise.allSettled([working, ...loops]);
    await Promise.all(loops);
    return working;
  }

  async #writeNext(name: string, writer: Writer): Promise<void> {
    const n = this.#counts.get(name) ?? 0;
    await writer.write(n);
    this.#counts.set(name, n + 1);
  }
}

/** One producer goes on through all setups, so its sequence must be restored together with its records. */
function stampOf(seq: number): { readonly producer: ProducerStamp } {
  return { producer: { id: "writer", epoch: 0, seq } };
}

function countInOrder(numbers: readonly number[]): number {
  expect(numbers).toEqual(upTo(numbers.length));
  return numbers.length;
}

async function countRecords({ pico }: Clients, name: string): Promise<number> {
  return countInOrder(await Array.fromAsync(pico.stream(name).records({ live: "off" }), (record) => Number(record.text())));
}

/** Trims what it has flushed, so the table has the only copy of most rows. */
function tableWriter({ pico, addresses, token }: Clients, endpoint: string): Writer {
  const stream = pico.stream("/rows");
  const append = (n: number) => stream.append(JSON.stringify({ n }), stampOf(n));
  return {
    async create() {
      await stream.create();
      await stream.updateSettings({ files: "iceberg", columns: [{ name: "n", type: "long" }] });
    },
    async write(n) {
      expect(await append(n)).toMatchObject({ next: n + 1 });
      if (n % 5 !== 0) return;
      await stream.flushFiles();
      await stream.trim(n);
    },
    async count() {
      const { tail } = await stream.head();
      expect(await append(tail - 1)).toMatchObject({ isDuplicate: true });
      await stream.flushFiles();
      const source = { catalog: `${addresses.pico}/_sys/iceberg`, table: "default.rows", endpoint, token };
      expect(await readTable("pyiceberg", source, [["n", ">=", 0]])).toEqual([[tail, tail, (tail * (tail - 1)) / 2]]);
      return tail;
    },
  };
}

function topicWriter({ pico }: Clients): Writer {
  const topic = pico.topic("/carts");
  return {
    create: () => topic.create({ segments: { min: 2, max: 8 } }),
    async write(n) {
      if (n === WRITES_MIN / 2) await topic.split(0);
      await topic.append({ key: `cart-${n}`, body: `${n}` }, stampOf(n));
    },
    async count() {
      const numbers = await Array.fromAsync(topic.records({ live: "off" }), (record) => Number(record.text()));
      return countInOrder(numbers.sort((left, right) => left - right));
    },
  };
}

function payloadWriter({ pico }: Clients): Writer {
  const stream = pico.stream("/payloads");
  return {
    create: () => stream.create(),
    write: (n) => stream.appendPayload(Buffer.from(`${n}`), stampOf(n)),
    async count() {
      const numbers = await Array.fromAsync(stream.records({ live: "off" }), async ({ payload }) =>
        payload === null ? Number.NaN : Number(Buffer.from(await pico.payload(payload).bytes()).toString()),
      );
      return countInOrder(numbers);
    },
  };
}

function compactedWriter({ pico }: Clients): Writer {
  const stream = pico.stream("/prices");
  const read = () => Array.fromAsync(stream.records({ live: "off" }), (record) => ({ seq: record.seq, n: Number(record.text()) }));
  return {
    async create() {
      await stream.create({ compact: true });
      await stream.updateSettings({ compactMaxLagMs: 1 });
    },
    async write(n) {
      await stream.append({ key: `item-${n % COMPACTED_KEYS}`, body: `${n}` }, stampOf(n));
      if (n === WRITES_MIN - 1) await eventually("the stream is compacted", async () => (await read())[0]?.seq !== 0, WAIT_MS);
    },
    async count() {
      const { tail } = await stream.head();
      const records = await read();
      expect(records[0]?.seq).toBeGreaterThan(0);
      expect(records.filter(({ seq, n }) => seq !== n)).toEqual([]);
      expect(records.slice(-COMPACTED_KEYS).map(({ n }) => n)).toEqual(upTo(tail).slice(-COMPACTED_KEYS));
      return tail;
    },
  };
}

/** Each transaction has a record in two streams and a group's offset, and a restore must keep all three or none. */
function transactionWriter(clients: Clients, producer: Producer): Writer {
  return {
    create: () => Promise.all(LEDGERS.map((name) => clients.pico.stream(`/${name}`).create())),
    async write(n) {
      const transaction = await producer.transaction();
      for (const topic of LEDGERS) await transaction.send({ topic, messages: [{ value: `${n}` }] });
      const topics = [{ topic: "debits", partitions: [{ partition: 0, offset: `${n + 1}` }] }];
      await transaction.sendOffsets({ consumerGroupId: "ledger", topics });
      await transaction.commit();
    },
    async count() {
      const { offsets } = await requestJson("GET", `${clients.addresses.pico}/_groups/ledger/offsets`, clients.token);
      const { position } = offsets["/debits"];
      for (const name of LEDGERS) expect(await countRecords(clients, `/${name}`), name).toBe(position);
      return position;
    },
  };
}

function sqsWriter(clients: Clients): Writer {
  const queue = clients.sqs.queue("backlog");
  return {
    create: () => clients.sqs.createQueue(queue.name),
    write: (n) => queue.send(`${n}`),
    async count() {
      const count = await countRecords(clients, "/backlog");
      expect(await queue.counts()).toEqual([count, 0, 0]);
      return count;
    },
  };
}
