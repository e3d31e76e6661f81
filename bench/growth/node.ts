/** The measured node: a process with a bucket of its own, and the counters of both. */
import { Database } from "bun:sqlite";
import { join } from "node:path";
import { freePort } from "../../scripts/free-port.ts";
import type { Command } from "../../src/metadata/commands/command.ts";
import { decodeBatch } from "../../src/metadata/commands/command-format.ts";
import { ChildServer } from "../../test/support/child-server.ts";
import { cleanEnvironment } from "../../test/support/clean-environment.ts";
import { CloudBucket } from "../bucket/cloud-bucket.ts";
import { HEAP_PROBE_ENVIRONMENT, heapBytesOf } from "../lib/heap.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { makeTempDirectory, removeDirectory } from "../lib/server-process.ts";
import type { Counts } from "./row.ts";

export const WAIT_MS_MAX = 300_000;

/** These keep the machine's memory and speed out of the counts. A row's own flags come later, and so override them. */
const STEADY_FLAGS = [
  "--memory-limit=2GiB",
  "--mirror=off",
  "--failover-timeout-ms=300000",
  "--wal-upload-interval-ms=0",
  "--scrub-interval-sec=0",
  "--sse-max-duration-sec=600",
  "--stop-timeout-sec=300",
];

/** They stay the same through restarts. */
interface Addresses {
  readonly pico: string;
  readonly durableStreams: string;
  readonly admin: string;
  readonly kafka: string;
}

export class GrowthNode implements AsyncDisposable {
  readonly #directory: string = makeTempDirectory();
  #server: ChildServer;
  #token: string | undefined;

  private constructor(
    private readonly program: readonly string[],
    private readonly flags: readonly string[],
    readonly bucket: CloudBucket,
    private readonly addresses: Addresses,
  ) {
    this.#server = this.#launch();
  }

  static async start(program: readonly string[], flags: readonly string[]): Promise<GrowthNode> {
    const address = async (): Promise<string> => `127.0.0.1:${await freePort()}`;
    const addresses = { pico: await address(), durableStreams: await address(), admin: await address(), kafka: await address() };
    const node = new GrowthNode(program, flags, await CloudBucket.start("instant"), addresses);
    try {
      await node.#untilReady();
      return node;
    } catch (error) {
      await node[Symbol.asyncDispose]();
      throw error;
    }
  }

  get pid(): number {
    return this.#server.pid;
  }

  get kafkaAddress(): string {
    return this.addresses.kafka;
  }

  url(listener: "pico" | "durableStreams" | "admin"): string {
    return `http://${this.addresses[listener]}`;
  }

  /** Uploads what is in the WAL. */
  async stop(): Promise<void> {
    const status = await this.#server.stop();
    if (status !== 0) throw new Error(`the node stopped with status ${status}: ${this.#server.logTail()}`);
  }

  /** Uploads what is in the WAL, and empties the caches. The flags apply until the next restart. */
  async restart(flags: readonly string[] = []): Promise<void> {
    await this.stop();
    this.#server = this.#launch(flags);
    await this.#untilReady();
  }

  /** Returns a token with full access. */
  async restartWithAuth(): Promise<string> {
    const { stdout } = Bun.spawnSync([...this.program, "auth", "generate"]);
    this.#token = stdout.toString().trim();
    await this.restart();
    return this.#token;
  }

  metrics(): Promise<NodeMetrics> {
    return NodeMetrics.read(this.url("admin"), this.#token);
  }

  /** Running totals. Only the difference between two calls without a restart has a meaning. */
  async counts(): Promise<Counts> {
    const metrics = await this.metrics();
    const { puts, gets, writtenBytes, readBytes } = await this.bucket.counts();
    return {
      requests: metrics.total("pico_http_requests_total") + metrics.total("pico_kafka_requests_total"),
      puts,
      gets,
      writtenBytes,
      fetchedBytes: readBytes,
      walBytes: metrics.value("pico_wal_written_bytes_total"),
      pages: metrics.value("pico_read_duration_seconds_count"),
      commands: this.commands().length,
      streams: metrics.value("pico_streams"),
    };
  }

  /** The size of the heap after a full collection. */
  heapBytes(): Promise<number> {
    return heapBytesOf(this.#server);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server.kill();
    await this.bucket[Symbol.asyncDispose]();
    removeDirectory(this.#directory);
  }

  /** The metrics count only the log's rows, and timing decides how many commands share one. The log keeps its rows for ten minutes. */
  commands(): Command[] {
    using database = new Database(join(this.#directory, "meta.db"), { readonly: true });
    database.run(`PRAGMA busy_timeout = ${WAIT_MS_MAX}`);
    const rows = database.query<{ payload: Uint8Array }, []>("SELECT payload FROM log").all();
    return rows.flatMap(({ payload }) => decodeBatch(payload, "a row of the command log").commands);
  }

  #launch(flags: readonly string[] = []): ChildServer {
    const { pico, durableStreams, admin, kafka } = this.addresses;
    const listeners = ["--listen", pico, "--ds-listen", durableStreams, "--admin-listen", admin, "--kafka-listen", kafka];
    // In the bucket, the WAL's PUTs would depend on timing, and outnumber all others.
    const storage = ["--data-dir", this.#directory, "--storage", this.bucket.uri, "--wal", `1@file://${join(this.#directory, "wal")}`];
    const auth = this.#token === undefined ? [] : ["--auth", "required", "--auth-bootstrap-token", this.#token];
    const environment = { ...cleanEnvironment(), ...CloudBucket.environment, ...HEAP_PROBE_ENVIRONMENT };
    const command = [
      ...this.program,
      "serve",
      ...STEADY_FLAGS,
      ...this.flags,
      ...flags,
      ...listeners,
      ...storage,
      ...auth,
      "--log-level",
      "warn",
    ];
    return new ChildServer(command, { environment });
  }

  async #untilReady(): Promise<void> {
    await this.#server.addresses("kafka");
    await this.#server.untilReady(async () => (await fetch(`${this.url("admin")}/ready`)).ok, WAIT_MS_MAX);
  }
}
