/** A node on a bucket of its own, with a topic, and what the workloads read from both. */
import { join } from "node:path";
import { freePort } from "../../scripts/free-port.ts";
import { createTopic } from "../kafka/brokers.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { memoryBytesOf } from "../lib/process-stats.ts";
import { makeTempDirectory, removeDirectory, type ServerCommand, ServerProcess } from "../lib/server-process.ts";
import { type Endpoints, type OurServerOptions, ourServer } from "../lib/subjects.ts";
import { CloudBucket } from "./cloud-bucket.ts";

export const TOPIC = "clicks";
export const PARTITIONS = 12;
/** Merging has settled once it has read and written nothing for this long. */
const QUIET_MS = 8000;

export interface BucketNodeOptions extends OurServerOptions {
  /** Leaves the bucket unused, to compare it with local files. */
  readonly usesFiles?: boolean;
}

export class BucketNode implements AsyncDisposable {
  #earlierPeakBytes = 0;

  private constructor(
    readonly bucket: CloudBucket,
    readonly kafkaPort: number,
    private readonly directory: string,
    private readonly command: ServerCommand & { readonly endpoints: Endpoints },
    public server: ServerProcess,
  ) {}

  static async start(options: BucketNodeOptions, mibPerSecond?: number): Promise<BucketNode> {
    Object.assign(process.env, CloudBucket.environment);
    const [bucket, port, directory] = [await CloudBucket.start(mibPerSecond), await freePort(), makeTempDirectory()];
    try {
      const storage = options.usesFiles === true ? [] : ["--storage", bucket.uri];
      const flags = [...options.flags, ...storage, "--kafka-listen", `127.0.0.1:${port}`];
      const command = await ourServer({ ...options, flags }).prepare(join(directory, "node"));
      const node = new BucketNode(bucket, port, directory, command, await ServerProcess.start(command, join(directory, "log")));
      await createTopic({ id: "pico", port }, TOPIC, PARTITIONS);
      return node;
    } catch (error) {
      await bucket[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** The base URL of the Durable Streams listener. */
  get url(): string {
    return this.command.endpoints.durableStreams;
  }

  get picoUrl(): string {
    return this.command.endpoints.pico ?? "";
  }

  get peakBytes(): number {
    return Math.max(this.#earlierPeakBytes, memoryBytesOf(this.server.pid, "VmHWM"));
  }

  metrics(): Promise<NodeMetrics> {
    return NodeMetrics.read(new URL(this.command.probe.url).origin);
  }

  /** Uploads what is in the WAL, and empties the caches. Only a node that was started with an `executable` can change to another. */
  async restart(executable?: string): Promise<void> {
    this.#earlierPeakBytes = this.peakBytes;
    await this.server.stop();
    const command = executable === undefined ? this.command.command : this.command.command.with(0, executable);
    this.server = await ServerProcess.start({ ...this.command, command }, join(this.directory, "log"));
  }

  /** Kills the node with `kill -9`, and starts it again. */
  async crash(): Promise<void> {
    this.#earlierPeakBytes = this.peakBytes;
    await this.server.kill();
    this.server = await ServerProcess.start(this.command, join(this.directory, "log"));
  }

  async awaitMerging(): Promise<void> {
    for (let before = -1; ; await Bun.sleep(QUIET_MS)) {
      const metrics = await this.metrics();
      const moved = metrics.value("pico_compaction_read_bytes_total") + metrics.value("pico_compaction_written_bytes_total");
      if (moved === before) return;
      before = moved;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.server.kill();
    await this.bucket[Symbol.asyncDispose]();
    removeDirectory(this.directory);
  }
}
