/** The nodes of one database, which a test starts with a release and then with this checkout. */
import { expect } from "bun:test";
import { join } from "node:path";
import type { MinioServer } from "../../../../scripts/minio.ts";
import type { PostgresServer } from "../../../../scripts/postgres.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import type { View } from "../../../../src/metadata/state/view.ts";
import type { MetadataSettings } from "../../../../src/node/config/settings.ts";
import { replayLog } from "../../../../src/node/ops/doctor/metadata.ts";
import { openDatabaseReadOnly } from "../../../../src/node/ops/doctor/read-only.ts";
import { testPostgresConfig } from "../../../io/sql/postgres/test-database.ts";
import { eventually } from "../../../support/eventually.ts";
import type { FailedStart, Program } from "../../cluster/node-process.ts";
import { TestNode } from "../../cluster/test-node.ts";
import { type CommandResult, runPico, WAIT_MS_MAX } from "../checkout.ts";
import { call, create, readBodies } from "../fixture/node.ts";

/** A cluster has two nodes on Postgres, with its objects in a bucket. A single node has SQLite. */
export const SETUPS = {
  "a node on files": { isCluster: false, hasBucket: false, wal: "default" },
  "a node on a bucket": { isCluster: false, hasBucket: true, wal: "default" },
  "a cluster": { isCluster: true, hasBucket: true, wal: "default" },
  "a cluster with --wal meta": { isCluster: true, hasBucket: true, wal: "meta" },
  "a cluster with local WALs": { isCluster: true, hasBucket: true, wal: "local" },
} as const;

export type SetupName = keyof typeof SETUPS;

export interface Servers {
  readonly postgres: PostgresServer;
  readonly minio: MinioServer;
}

/** Repetitive and long enough that an upload would compress it, which the first releases could not read. */
export const OLD_RECORD = "old ".repeat(5000);

export class Deployment implements AsyncDisposable {
  /** Further flags for `pico serve`. Without timed uploads, a crash leaves every record in the WAL. */
  readonly serveFlags = ["--wal-upload-interval-ms", "0"];
  readonly #prefix = `/${crypto.randomUUID()}`;

  private constructor(
    readonly servers: Servers,
    readonly setup: SetupName,
    private readonly nodes: readonly TestNode[],
    private readonly database: string | null,
  ) {}

  /** Starts no node. */
  static async create(servers: Servers, setup: SetupName): Promise<Deployment> {
    const { isCluster } = SETUPS[setup];
    const nodes = await Promise.all(Array.from({ length: isCluster ? 2 : 1 }, () => TestNode.create()));
    return new Deployment(servers, setup, nodes, isCluster ? await servers.postgres.makeDatabase() : null);
  }

  get nodeIds(): number[] {
    return this.nodes.map((_, at) => at + 1);
  }

  node(nodeId: number): TestNode {
    return this.nodes[nodeId - 1];
  }

  url(nodeId = 1): string {
    return `http://127.0.0.1:${this.node(nodeId).ports.pico}`;
  }

  /** Returns a path that is removed with the deployment. */
  path(name: string): string {
    return join(this.node(1).folder, name);
  }

  /** Starts the nodes at the same time. */
  async start(program: Program, nodeIds = this.nodeIds): Promise<void> {
    for (const nodeId of nodeIds) this.node(nodeId).program = program;
    const processes = nodeIds.map((nodeId) => this.node(nodeId).spawn(...this.#flagsOf(nodeId)));
    await Promise.all(processes.map((process) => process.ready(WAIT_MS_MAX)));
  }

  /** Starts the nodes, and has each create the stream `/of-<nodeId>` with `OLD_RECORD`. */
  async startAndWrite(program: Program): Promise<void> {
    await this.start(program);
    for (const nodeId of this.nodeIds) {
      await create(`${this.url(nodeId)}/of-${nodeId}`);
      await call("POST", `${this.url(nodeId)}/of-${nodeId}`, OLD_RECORD);
      const stream = await call("GET", `http://127.0.0.1:${this.node(nodeId).ports.admin}/admin/streams/of-${nodeId}`);
      expect(stream).toMatchObject({ ownerNodeId: nodeId });
    }
  }

  /** Checks through node 1 that the streams which these nodes wrote have their record, and take another. */
  async expectStreamsContinue(writerIds = this.nodeIds): Promise<void> {
    for (const nodeId of writerIds) {
      const url = `${this.url()}/of-${nodeId}`;
      // Until a dead node of the floor's release is fenced, requests are redirected to it.
      const isServed = () =>
        fetch(url, { method: "HEAD", signal: AbortSignal.timeout(5000) }).then(
          ({ ok }) => ok,
          () => false,
        );
      await eventually(`${url} is served`, isServed, WAIT_MS_MAX);
      await call("POST", url, "new");
      expect(await readBodies(url)).toEqual([OLD_RECORD, "new"]);
    }
  }

  async stop(): Promise<void> {
    for (const { process } of this.nodes) expect(await process.stop()).toBe(0);
  }

  async kill(): Promise<void> {
    await Promise.all(this.nodes.map(({ process }) => process.kill()));
  }

  /** Starts node 1 on other ports, so that its previous process may still be there. */
  async failToStart(program: Program): Promise<FailedStart> {
    await using twin = await TestNode.create(this.node(1).dataDirectory);
    twin.program = program;
    return await twin.failToStart({ flags: this.#flagsOf(1) });
  }

  /** Runs a command with the locations of node 1. */
  run(checkout: string, ...words: string[]): Promise<CommandResult> {
    const locations = ["--data-dir", this.node(1).dataDirectory, ...this.#locationsOf(1)];
    return runPico(checkout, [...words, ...locations], { environment: this.servers.minio.environment });
  }

  runWithWrongStore(checkout: string, ...words: string[]): Promise<CommandResult> {
    const { minio } = this.servers;
    const locations = this.#locationsOf(1).map((word) => (word === minio.uri(this.#prefix) ? minio.uri(`${this.#prefix}-wrong`) : word));
    return runPico(checkout, [...words, "--data-dir", this.node(1).dataDirectory, ...locations], { environment: minio.environment });
  }

  async mustRun(checkout: string, ...words: string[]): Promise<void> {
    const { exitCode, stderr } = await this.run(checkout, ...words);
    expect(exitCode, stderr).toBe(0);
  }

  /** Replays the log without writing. */
  async readView(): Promise<View> {
    await using opened = new AsyncDisposableStack();
    const metadata: MetadataSettings =
      this.database === null
        ? { kind: "sqlite-file", path: join(this.node(1).dataDirectory, "meta.db") }
        : { kind: "postgres", config: testPostgresConfig(this.servers.postgres, { database: this.database }) };
    return (await replayLog(await openDatabaseReadOnly({ metadata }, systemClock, opened), systemClock)).view;
  }

  async logVersion(): Promise<number> {
    return (await this.readView()).commandVersion;
  }

  #flagsOf(nodeId: number): string[] {
    return ["--node-id", String(nodeId), ...this.#locationsOf(nodeId), ...this.serveFlags];
  }

  #locationsOf(nodeId: number): string[] {
    const { hasBucket, wal } = SETUPS[this.setup];
    const flags: string[] = [];
    if (this.database !== null) flags.push("--meta-url", this.servers.postgres.url(this.database));
    if (hasBucket) flags.push("--storage", this.servers.minio.uri(this.#prefix));
    if (wal === "meta") flags.push("--wal", "meta?allowUnsafe=true");
    if (wal === "local") flags.push("--wal", `0@file://${this.path(`wal-${nodeId}`)}`);
    return flags;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes.toReversed()) await node[Symbol.asyncDispose]();
  }
}
