/** The measured node, with a data directory of its own and every listener. */
import { freePort } from "../../scripts/free-port.ts";
import { ChildServer } from "../../test/support/child-server.ts";
import { NodeMetrics } from "../lib/node-metrics.ts";
import { startCpuMeter } from "../lib/process-stats.ts";
import { makeTempDirectory, removeDirectory } from "../lib/server-process.ts";
import { sum } from "../lib/statistics.ts";

/** These put off uploads until the node stops. Otherwise one would count against whichever work runs at that time. */
const FLAGS = [
  "--wal-upload-interval-ms=0",
  "--wal-upload-threshold=100MiB",
  "--wal-cache-size=256MiB",
  "--kafka-rebalance-delay-ms=0",
  "--log-level=warn",
];
const START_MS_MAX = 60_000;
const QUIET_MS = 50;
/** A node is quiet while it uses less than this share of a core. */
const QUIET_SHARE = 0.05;
const QUIET_CHECKS_MAX = 100;

/** The flag of each listener. */
const LISTENERS = { pico: "--listen", ds: "--ds-listen", admin: "--admin-listen", kafka: "--kafka-listen", sqs: "--sqs-listen" } as const;

type Listener = keyof typeof LISTENERS;

export class BreadthNode implements AsyncDisposable {
  readonly directory: string = makeTempDirectory();
  #server: ChildServer;
  #token: string | undefined;

  private constructor(
    private readonly pico: string,
    private readonly ports: ReadonlyMap<string, number>,
  ) {
    this.#server = this.#launch([]);
  }

  static async start(pico: string): Promise<BreadthNode> {
    const ports = new Map<string, number>();
    for (const listener of Object.keys(LISTENERS)) ports.set(listener, await freePort());
    const node = new BreadthNode(pico, ports);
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

  address(listener: Listener): string {
    return `127.0.0.1:${this.ports.get(listener)}`;
  }

  url(listener: Listener = "pico"): string {
    return `http://${this.address(listener)}`;
  }

  /** Uploads what is in the WAL. */
  async stop(): Promise<void> {
    const status = await this.#server.stop();
    if (status !== 0) throw new Error(`the node stopped with status ${status}: ${this.#server.logTail()}`);
  }

  /** Starts a stopped node. With a token, it requires auth, and that token has full access. */
  async resume(flags: readonly string[] = [], token?: string): Promise<void> {
    this.#token = token;
    this.#server = this.#launch([...flags, ...(token === undefined ? [] : ["--auth=required", `--auth-bootstrap-token=${token}`])]);
    await this.#untilReady();
  }

  /** Waits for the work that earlier requests have left behind, such as uploads. It gives up after five seconds. */
  async untilQuiet(): Promise<void> {
    for (let check = 0; check < QUIET_CHECKS_MAX; check++) {
      const cpuSeconds = startCpuMeter(this.pid);
      await Bun.sleep(QUIET_MS);
      if (1000 * cpuSeconds() < QUIET_SHARE * QUIET_MS) return;
    }
  }

  metrics(): Promise<NodeMetrics> {
    return NodeMetrics.read(this.url("admin"), this.#token);
  }

  /** The requests so far, except those to the admin listener. */
  async requestCount(): Promise<number> {
    const metrics = await this.metrics();
    return sum(["http", "kafka", "sqs"].map((protocol) => metrics.total(`pico_${protocol}_requests_total`)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server.kill();
    removeDirectory(this.directory);
  }

  #launch(flags: readonly string[]): ChildServer {
    const listeners = Object.entries(LISTENERS).map(([listener, flag]) => `${flag}=127.0.0.1:${this.ports.get(listener)}`);
    return new ChildServer([this.pico, "serve", "--data-dir", this.directory, ...listeners, ...FLAGS, ...flags]);
  }

  async #untilReady(): Promise<void> {
    await this.#server.addresses("kafka");
    await this.#server.untilReady(async () => (await fetch(`${this.url("admin")}/ready`)).ok, START_MS_MAX);
  }
}
