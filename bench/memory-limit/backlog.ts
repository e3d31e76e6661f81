/** What the programs that drain a backlog under a memory limit share. They use the node and the clients of the generated bad days. */
import { join, resolve } from "node:path";
import { startMinio } from "../../scripts/minio.ts";
import { startPostgres } from "../../scripts/postgres.ts";
import { messageOf } from "../../src/lib/errors.ts";
import { MIB } from "../../src/lib/units.ts";
import { Client } from "../../test/e2e/bad-days/client.ts";
import { DEFAULT_PROGRAM, positiveInteger } from "../../test/e2e/bad-days/flags.ts";
import { LimitedNode, type NodeOptions } from "../../test/e2e/bad-days/limited-node.ts";
import { PLAIN_QUEUE, type Queues } from "../../test/e2e/bad-days/loads/queues.ts";
import type { QueuesPlan } from "../../test/e2e/bad-days/plan.ts";
import { Supervisor } from "../../test/e2e/bad-days/supervisor.ts";
import { describeMachine } from "../lib/machine.ts";
import { makeTempDirectory, removeDirectory } from "../lib/server-process.ts";

/** `jobs` is for each queue, `memory` is in MiB, and `keep` keeps the nodes' directories and logs. */
export const BACKLOG_FLAGS = {
  program: { type: "string", default: DEFAULT_PROGRAM },
  memory: { type: "string", default: "256" },
  queues: { type: "string", default: "150" },
  jobs: { type: "string", default: "10000" },
  workers: { type: "string", default: "16" },
  "jobs-per-receive": { type: "string", default: "250" },
  "many-queue-workers": { type: "boolean", default: false },
  "count-executable": { type: "boolean", default: false },
  keep: { type: "boolean", default: false },
} as const;

type BacklogFlags = Readonly<
  Record<"program" | "memory" | "queues" | "jobs" | "workers" | "jobs-per-receive", string> &
    Record<"many-queue-workers" | "count-executable" | "keep", boolean>
>;

type Stores = Required<Pick<NodeOptions, "flags" | "environment">>;

export class Backlog {
  readonly plan: QueuesPlan;
  readonly jobCount: number;
  readonly directory: string;
  readonly supervisor: Supervisor = new Supervisor();
  readonly #resources = new AsyncDisposableStack();

  /** Runs `measure`, stops whatever it has started, and exits with 1 if it has failed. */
  static async run(flags: BacklogFlags, measure: (backlog: Backlog) => Promise<void>): Promise<never> {
    for (const line of describeMachine("fetch")) console.log(line);
    const backlog = new Backlog(flags);
    try {
      await measure(backlog);
    } catch (error) {
      console.log(`FAILED ${messageOf(error)}`);
      process.exitCode = 1;
    }
    backlog.supervisor[Symbol.dispose]();
    await backlog.#resources.disposeAsync();
    if (flags.keep) console.log(`the data and the logs are in ${backlog.directory}`);
    else removeDirectory(backlog.directory);
    process.exit();
  }

  private constructor(private readonly flags: BacklogFlags) {
    this.plan = {
      ...PLAIN_QUEUE,
      count: positiveInteger("queues", flags.queues),
      recordsEach: positiveInteger("jobs", flags.jobs),
      workers: positiveInteger("workers", flags.workers),
      jobsPerReceive: positiveInteger("jobs-per-receive", flags["jobs-per-receive"]),
      features: flags["many-queue-workers"] ? ["many-queue workers"] : [],
    };
    this.jobCount = this.plan.count * this.plan.recordsEach;
    this.directory = makeTempDirectory();
  }

  /** Starts MinIO and Postgres. The WAL is in the bucket, unless a further flag moves it. */
  async startStores(): Promise<Stores> {
    const postgres = this.#resources.adopt(await startPostgres(), (server) => server.stop());
    const minio = this.#resources.adopt(await startMinio(), (server) => server.stop());
    const flags = ["--meta-url", postgres.url(await postgres.makeDatabase()), "--storage", minio.uri("/cluster")];
    return { flags, environment: minio.environment };
  }

  /** The node's directory is `name` in `this.directory`. */
  async startNode(name: string, options: Partial<NodeOptions> = {}): Promise<Client> {
    const node = await LimitedNode.create({
      program: resolve(this.flags.program),
      memoryBytes: positiveInteger("memory", this.flags.memory) * MIB,
      countsExecutable: this.flags["count-executable"],
      directory: join(this.directory, name),
      onDeath: (error) => this.supervisor.fail(new Error(`${name}: ${error.message}`)),
      ...options,
    });
    this.#resources.use(node);
    console.log(name);
    await this.supervisor.phase("start", node, () => node.start());
    return new Client(node, this.supervisor);
  }

  async fill({ node }: Client, queues: Queues): Promise<void> {
    await this.supervisor.phase("create", node, () => queues.setUp());
    await this.supervisor.phase("send", node, () => queues.send());
  }

  /** Prints and returns the jobs per second. */
  async drain({ node }: Client, ...queues: Queues[]): Promise<number> {
    const unfinished = (): string[] => queues.flatMap((each) => each.unfinished());
    const seconds = await this.supervisor.phase("drain", node, () => Promise.all(queues.map((each) => each.drain())), unfinished);
    const rate = this.jobCount / seconds;
    console.log(`  all ${this.jobCount} jobs have run, at ${rate.toFixed(0)} a second`);
    return rate;
  }

  async check({ node }: Client, ...queues: Queues[]): Promise<void> {
    const unfinished = (): string[] => queues.flatMap((each) => each.unfinished());
    await this.supervisor.phase("check", node, () => Promise.all(queues.map((each) => each.check())), unfinished);
  }
}
