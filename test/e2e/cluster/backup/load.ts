/** A load on three nodes in which every feature writes to several of them, and the checks of what a restore must keep of it. */
import { expect } from "bun:test";
import { Kafka, logLevel, Partitioners } from "kafkajs";
import type { MinioServer } from "../../../../scripts/minio.ts";
import { PermanentError, PicoClient } from "../../../../src/client/index.ts";
import { LazyFileStore } from "../../../../src/node/backends/file-store.ts";
import { parseBucketUri } from "../../../../src/node/config/bucket-uri.ts";
import { storageFromUri } from "../../../../src/node/config/settings.ts";
import { TableDirectory } from "../../../../src/services/export/iceberg/table-directory.ts";
import { eventually } from "../../../support/eventually.ts";
import { IS_LONG_RUN } from "../../../support/long-run.ts";
import { readParquetColumns } from "../../../support/parquet-columns.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { LIGHT_LOAD_PAUSE_MS } from "../cluster-load.ts";

/** Each number goes to these in turn. They are created on different nodes, as are the streams of the transactions. */
const CHAIN = ["/Chain-1", "/chain-2", "/chain-3"] as const;
const LEDGERS = ["ledger-1", "ledger-2", "ledger-3"] as const;
const VALUE_FIELD_ID = 7;
const WAIT_MS = 120_000;
const PAUSE_MS_MIN = IS_LONG_RUN ? 0 : LIGHT_LOAD_PAUSE_MS;

type Counts = Record<"chain" | "transactions" | "jobs" | "payloads" | "flushes", number>;

const upTo = (count: number): number[] => Array.from({ length: count }, (_, at) => at);
const sorted = (numbers: Iterable<number>): number[] => [...numbers].sort((left, right) => left - right);

export class BackupLoad {
  /** How many of each have been acknowledged. */
  readonly counts: Counts = { chain: 0, transactions: 0, jobs: 0, payloads: 0, flushes: 0 };
  readonly client: PicoClient;
  readonly #kafka: Kafka;
  readonly #stopping = new AbortController();
  #running: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly urls: readonly string[],
    broker: string,
  ) {
    this.client = new PicoClient({ url: urls[0] ?? "" });
    this.#kafka = new Kafka({ brokers: [broker], logLevel: logLevel.NOTHING, connectionTimeout: 30_000, retry: { retries: 10 } });
  }

  async start(): Promise<void> {
    const { client } = this;
    const others = [["/payloads"], ["/jobs", "/seen"], ["/done", "/jobs/dead"]];
    for (const [at, url] of this.urls.entries()) {
      for (const name of [`${CHAIN[at]}`, `/${LEDGERS[at]}`, ...(others[at] ?? [])]) await new PicoClient({ url }).stream(name).create();
    }
    await client.stream(CHAIN[0]).updateSettings({ files: "iceberg" });
    await client.queue("jobs").create({ trim: false, deduplicationMs: 3_600_000, leaseMs: 2000, attemptsMax: 100 });
    const producer = await this.#connectProducer();
    const { signal } = this.#stopping;
    const repeat = async (kind: keyof Counts, pauseMs: number, step: (number: number) => Promise<unknown>) => {
      for (; !signal.aborted; await Bun.sleep(Math.max(PAUSE_MS_MIN, pauseMs)))
        await step(this.counts[kind]).then(() => this.counts[kind]++);
    };
    this.#running = Promise.all([
      repeat("chain", 0, async (number) => {
        for (const name of CHAIN) await client.stream(name).append(`${number}`);
      }),
      repeat("transactions", 0, async (number) => {
        const transaction = await producer.transaction();
        for (const topic of LEDGERS) await transaction.send({ topic, messages: [{ value: `${number}` }] });
        const topics = [{ topic: LEDGERS[0], partitions: [{ partition: 0, offset: `${number + 1}` }] }];
        await transaction.sendOffsets({ consumerGroupId: "ledger", topics });
        await transaction.commit();
      }).finally(() => producer.disconnect()),
      repeat("jobs", 10, (number) => this.#sendJob(number)),
      repeat("payloads", 200, (number) => client.stream("/payloads").appendPayload(Buffer.from(`${number}`))),
      repeat("flushes", 300, () => client.stream(CHAIN[0]).flushFiles()),
      this.#work({ signal }),
      this.#consume({ signal }).catch((error: unknown) => (signal.aborted ? null : Promise.reject(error))),
    ]);
    await Promise.race([this.#running, eventually("the load runs", async () => Math.min(...Object.values(this.counts)) >= 2, WAIT_MS)]);
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#running;
  }

  /** `before` was acknowledged when the backup began. Returns the lengths of the streams that one moment must leave equal. */
  async check(before: Counts, minio: MinioServer): Promise<{ chain: number[]; ledgers: number[] }> {
    const { client } = this;
    // A new producer completes or aborts the transaction that the backup has interrupted.
    const producer = await this.#connectProducer();
    await (await producer.transaction()).abort();
    await producer.disconnect();
    const lengthOf = async (name: string, lengthMin: number): Promise<number> => {
      const numbers = await this.#read(name);
      expect(numbers).toEqual(upTo(Math.max(lengthMin, numbers.length)));
      return numbers.length;
    };
    const chain = await Promise.all(CHAIN.map((name) => lengthOf(name, before.chain)));
    const ledgers = await Promise.all(LEDGERS.map((name) => lengthOf(`/${name}`, before.transactions)));
    const { offsets } = (await (await fetch(`${this.urls[0]}/_groups/ledger/offsets`)).json()) as {
      offsets: Record<string, { position: number }>;
    };
    ledgers.push(offsets[`/${LEDGERS[0]}`]?.position ?? 0);
    await lengthOf("/payloads", before.payloads);

    await Promise.all(upTo(this.counts.jobs).map((number) => this.#sendUnlessDead(number)));
    await Promise.all([this.#work({ untilEmpty: true }), this.#consume({ live: "off" })]);
    await client.stream(CHAIN[0]).append(`${chain[0]}`);
    const { location } = await client.stream(CHAIN[0]).flushFiles();
    expect(await readTable(minio, location)).toEqual(await this.#read(CHAIN[0]));
    return { chain, ledgers };
  }

  /** Call it after `check`. Only a backup of one moment keeps what a worker wrote before its acknowledgement. */
  async checkEffects(): Promise<void> {
    const jobs = this.client.queue<number>("jobs");
    await eventually("the restored leases have ended", async () => {
      await this.#work({ untilEmpty: true });
      const { ready, leased, delayed } = await jobs.describe();
      return ready + leased + delayed === 0;
    });
    const dead = await Array.fromAsync(jobs.deadLetters(), (letter) => letter.json());
    expect(sorted([...new Set(await this.#read("/done")), ...dead])).toEqual(upTo(this.counts.jobs));
    expect(await jobs.describe()).toMatchObject({ lost: 0, dead: dead.length });
    expect(sorted(new Set(await this.#read("/seen")))).toEqual(await this.#read(CHAIN[2]));
  }

  async #connectProducer() {
    const producer = this.#kafka.producer({ transactionalId: "t", idempotent: true, createPartitioner: Partitioners.DefaultPartitioner });
    await producer.connect();
    return producer;
  }

  #sendJob(number: number): Promise<unknown> {
    return this.client.queue<number>("jobs").send(number, { id: `job-${number}` });
  }

  /** A death frees the id, so the repeat of a dead job would run. */
  async #sendUnlessDead(number: number): Promise<void> {
    const job = this.client.queue("jobs").job({ id: `job-${number}` });
    const status = await job.describe().catch((error) => (error.code === "not_found" ? null : Promise.reject(error)));
    if (status?.state !== "dead") await this.#sendJob(number);
  }

  #work(options: { signal: AbortSignal } | { untilEmpty: true }): Promise<void> {
    return this.client.queue<number>("jobs").work(
      async (message) => {
        if (message.json() % 5 === 0) throw new PermanentError("every fifth job fails");
        await this.client.stream("/done").append(`${message.json()}`);
      },
      { ...options, concurrency: 16, onError: () => {} },
    );
  }

  async #consume(options: { signal: AbortSignal } | { live: "off" }): Promise<void> {
    for await (const { records } of this.client.group("g").consume([CHAIN[2]], options)) {
      if (records.length > 0) await this.client.stream("/seen").append(records.map((record) => record.text()));
    }
  }

  #read(name: string): Promise<number[]> {
    return Array.fromAsync(this.client.stream(name).records({ live: "off" }), async (record) =>
      Number(record.payload === null ? record.text() : Buffer.from(await this.client.payload(record.payload).bytes()).toString()),
    );
  }
}

/** Reads a table of numbers by its version hint, as an engine without a catalog does. */
export async function readTable(minio: MinioServer, location: string): Promise<number[]> {
  const uri = parseBucketUri(`${location.split("/_iceberg/")[0]}?endpoint=${minio.endpoint}&pathStyle=true`, "--files");
  const files = new LazyFileStore(storageFromUri(uri, String, "--files"), silentLog);
  const directory = new TableDirectory(files, location.slice(files.description.length + 1));
  const version = Number(Buffer.from(await directory.read(`${location}/metadata/version-hint.text`)).toString());
  const numbers: number[] = [];
  for (const manifest of await directory.readManifests((await directory.readVersion(version)).snapshots.at(-1))) {
    for (const { status, file } of await directory.readEntries(manifest)) {
      if (status === "deleted") continue;
      const columns = await readParquetColumns(await directory.read(file.url));
      numbers.push(...(columns.get(VALUE_FIELD_ID) ?? []).map(Number));
    }
  }
  await files.close();
  return sorted(numbers);
}
