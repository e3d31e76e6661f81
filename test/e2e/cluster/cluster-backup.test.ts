/**
 * Backs up three nodes with a Postgres dump and a bucket copy, in either order. After a restore, either everything acknowledged
 * before both is present, or the nodes refuse to start and say why. No stream is silently truncated.
 */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { MinioServer } from "../../../scripts/minio.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import { longTest } from "../../support/long-run.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { describeWithPostgresTools } from "../../support/postgres.ts";
import { pendingOf, SubscriptionRequests } from "../../support/subscription-requests.ts";
import { readTable } from "./backup/load.ts";
import { ClusterClient } from "./cluster-client.ts";
import { DatabaseDump, emptyBucket, syncBuckets } from "./cluster-copies.ts";
import { PicoCommand } from "./pico-command.ts";
import { TestNode } from "./test-node.ts";

const TEST_MS = 180_000;
const NODES = 3;
const TEXT = { "content-type": "text/plain" };
/** Longer than two heartbeats, and than an upload with its WAL trim. */
const SETTLED_MS = 2500;
/** No upload happens during a test. */
const NO_UPLOADS = ["--wal-upload-interval-ms", "0"];
const QUICK_UPLOADS = ["--wal-upload-interval-ms", "500"];

class Cluster implements AsyncDisposable {
  /** The acknowledged contents of each stream. */
  readonly acknowledged = new Map<string, string>();

  private constructor(
    readonly nodes: readonly TestNode[],
    readonly flags: readonly string[],
    readonly client: ClusterClient,
  ) {}

  static async create(metadata: string, storage: string, flags: readonly string[]): Promise<Cluster> {
    const nodes = await Promise.all(Array.from({ length: NODES }, () => TestNode.create()));
    const client = new ClusterClient(nodes.map((node) => node.ports.pico));
    return new Cluster(nodes, ["--meta-url", metadata, "--storage", storage, ...flags], client);
  }

  async start(...flags: readonly string[]): Promise<void> {
    await Promise.all(this.nodes.map((node, at) => node.start("--node-id", String(at + 1), ...this.flags, ...flags)));
  }

  /** Expects every node to refuse to start, and returns their error output. */
  async failToStart(): Promise<string[]> {
    const ends = await Promise.all(this.nodes.map((node, at) => node.failToStart({ flags: ["--node-id", String(at + 1), ...this.flags] })));
    expect(ends.map(({ exitCode }) => exitCode)).toEqual(ends.map(() => 1));
    return ends.map(({ errors }) => errors);
  }

  /** Expects every node to detect that the database lost applied commands, and to exit. */
  async expectRollbackExit(): Promise<void> {
    for (const node of this.nodes) {
      expect(await node.process.exited).toEqual({ exitCode: 1, signal: null });
      expect(node.process.logTail()).toContain("rolled back or replaced; nothing was deleted");
    }
  }

  /** Creates a stream on each of the first `owners` nodes, then appends a record to every stream. */
  async write(phase: string, owners = NODES): Promise<void> {
    for (const [at, node] of this.nodes.slice(0, owners).entries()) {
      await node.create(`/${phase}-${at + 1}`);
      this.acknowledged.set(`/${phase}-${at + 1}`, "");
    }
    for (const [stream, before] of this.acknowledged) {
      const { status } = await this.client.request({ method: "POST", path: stream, headers: TEXT, body: `${phase};` });
      expect([stream, status]).toEqual([stream, 200]);
      this.acknowledged.set(stream, `${before}${phase};`);
    }
    await Bun.sleep(SETTLED_MS);
  }

  /** Returns each stream's body, or the status code if the read fails. */
  async read(streams: Iterable<string>): Promise<Map<string, string>> {
    const found = new Map<string, string>();
    for (const stream of streams) {
      const { status, body } = await this.client.request({ method: "GET", path: `${stream}?format=raw` });
      found.set(stream, status === 200 ? body.toString() : String(status));
    }
    return found;
  }

  async hold(): Promise<void> {
    const { exitCode, errors } = await PicoCommand.run(["admin", "gc", "hold", "--admin-endpoint", this.#adminAddress]);
    expect([exitCode, errors]).toEqual([0, ""]);
  }

  /** Returns the output of a scrub, which counts missing and corrupt objects. */
  async scrub(): Promise<string> {
    return (await PicoCommand.run(["admin", "scrub", "--verify", "--admin-endpoint", this.#adminAddress])).output;
  }

  get #adminAddress(): string {
    return `http://127.0.0.1:${this.nodes[0]?.ports.admin}`;
  }

  async kill(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.process.kill()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client.close();
    for (const node of this.nodes) await node[Symbol.asyncDispose]();
  }
}

function uriOf(minio: MinioServer, bucket: string): string {
  return `s3://${bucket}?endpoint=${minio.endpoint}&pathStyle=true`;
}

describeWithPostgresTools("a cluster on Postgres", (server, home) => {
  describeOnMinio("and a bucket", (minio) => {
    /** Starts a cluster in its own bucket, and creates a second bucket for the copy. */
    async function setUp(name: string, flags: readonly string[]) {
      const database = await server().makeDatabase();
      const [bucket, copy] = [`${name}-own`, `${name}-copy`];
      for (const each of [bucket, copy]) await minio().makeBucket(each);
      const cluster = await Cluster.create(server().url(database), uriOf(minio(), bucket), flags);
      await cluster.start();
      const dump = new DatabaseDump(server(), home);
      return {
        cluster,
        database,
        bucket,
        copy,
        dump,
        takeDump: () => dump.take(database),
        rollBackDatabase: () => dump.rollBack(database),
        copyBucket: () => syncBuckets(minio(), bucket, copy),
        /** Backs up in the wrong order, with writes before and between, then kills the nodes. Returns what was acknowledged. */
        async copyThenDump(): Promise<Map<string, string>> {
          await cluster.hold();
          await cluster.write("before");
          await syncBuckets(minio(), bucket, copy);
          await cluster.write("between");
          await dump.take(database);
          await cluster.kill();
          return cluster.acknowledged;
        },
        /** Destroys the nodes and the bucket, then creates a cluster from the dump and the copy, under the old bucket name. */
        async loseAndRestore(): Promise<Cluster> {
          await cluster.kill();
          await emptyBucket(minio(), bucket);
          await syncBuckets(minio(), copy, bucket);
          return Cluster.create(await dump.restore(), uriOf(minio(), bucket), flags);
        },
        async [Symbol.asyncDispose]() {
          dump[Symbol.dispose]();
          await cluster[Symbol.asyncDispose]();
        },
      };
    }

    test(
      "dump, then copy, under a GC hold: restores everything acknowledged before the copy, except streams created after the dump",
      async () => {
        await using backup = await setUp("dump-first", QUICK_UPLOADS);
        const { cluster } = backup;
        await cluster.hold();
        await cluster.write("before");
        const known = [...cluster.acknowledged.keys()];
        await backup.takeDump();
        await cluster.write("between");
        const expected = new Map(cluster.acknowledged);
        await backup.copyBucket();
        await cluster.write("after");
        await using restored = await backup.loseAndRestore();
        await restored.start();
        const found = await restored.read(expected.keys());
        for (const [stream, body] of expected) expect([stream, found.get(stream)]).toEqual([stream, known.includes(stream) ? body : "404"]);
        expect(await restored.scrub()).toMatch(/missing=0 wrongSize=0 damaged=0/);
        await restored.write("later");
      },
      TEST_MS,
    );

    longTest(
      "a group and a subscription whose WAL was copied later than their stream's get every record that is appended after the restore",
      async () => {
        await using backup = await setUp("readers-ahead", NO_UPLOADS);
        const urlOf = ({ nodes }: Cluster, at: number, listener: "pico" | "durableStreams") =>
          `http://127.0.0.1:${nodes[at]?.ports[listener]}`;
        const subscription = new SubscriptionRequests(urlOf(backup.cluster, 0, "durableStreams"));
        const name = `${subscription.root}/events/a`;
        const append = (cluster: Cluster, bodies: string[]) =>
          new PicoClient({ url: urlOf(cluster, 1, "pico") }).stream(name).append(bodies);
        const consume = async (cluster: Cluster) => {
          const group = new PicoClient({ url: urlOf(cluster, 0, "pico") }).group("g");
          return (await Array.fromAsync(group.consume([name], { live: "off" }))).flatMap(({ records }) => records.map((one) => one.text()));
        };
        await backup.cluster.hold();
        await backup.cluster.nodes[1]?.create(name);
        await subscription.createPullWake();
        await append(backup.cluster, ["copied"]);
        await consume(backup.cluster);
        await backup.takeDump();
        await backup.copyBucket();
        await append(backup.cluster, ["lost", "lost"]);
        expect(await consume(backup.cluster)).toEqual(["lost", "lost"]);
        for (let acked = 0; acked < 3; ) {
          const wake = await subscription.claim();
          expect((await subscription.ack(wake)).status).toBe(200);
          acked = Number(wake.streams[0]?.tail_offset);
        }
        await syncBuckets(minio(), backup.bucket, backup.copy, /\/wal\/0*1[-/]/);

        await using restored = await backup.loseAndRestore();
        await restored.start();
        await eventually("the stream is served", async () => (await restored.read([name])).get(name) === "copied");
        await append(restored, ["a", "b", "c"]);
        expect(await consume(restored)).toEqual(["a", "b", "c"]);
        subscription.base = urlOf(restored, 0, "durableStreams");
        expect(pendingOf(await subscription.claim())).toEqual(["events/a 1-4"]);
        const moves = restored.nodes.flatMap((node) => readFileSync(node.logPath, "utf8").match(/moving a reader back/g) ?? []);
        expect(moves).toHaveLength(2);
      },
      TEST_MS,
    );

    // In CI, `test/node/ops/restore/accidents` rolls the database back under a queue and a table.
    longTest(
      "a queue's first dead letter and a table's commits between the dump and the copy are made again",
      async () => {
        await using backup = await setUp("derived-ahead", NO_UPLOADS);
        const clientOf = ({ nodes }: Cluster) => new PicoClient({ url: `http://127.0.0.1:${nodes[0]?.ports.pico}` });
        const commit = async (cluster: Cluster, row: string) => {
          await clientOf(cluster).stream("/rows").append(row);
          return (await clientOf(cluster).stream("/rows").flushFiles()).location;
        };
        const jobs = clientOf(backup.cluster).queue("jobs");
        await jobs.create();
        await jobs.send("fails");
        await clientOf(backup.cluster).stream("/rows").create({ files: "iceberg" });
        await commit(backup.cluster, "0");
        await backup.cluster.hold();
        await backup.takeDump();
        await jobs.settle({ reject: (await jobs.receive()).map(({ receipt }) => ({ receipt, error: "why" })) });
        expect(await Array.fromAsync(jobs.deadLetters())).toHaveLength(1);
        for (const row of ["1", "2"]) await commit(backup.cluster, row);
        await backup.copyBucket();

        await using restored = await backup.loseAndRestore();
        await restored.start();
        expect(await Array.fromAsync(clientOf(restored).queue("jobs").deadLetters())).toMatchObject([{ error: "why" }]);
        expect(await readTable(minio(), await commit(restored, "3"))).toEqual([0, 1, 2, 3]);
      },
      TEST_MS,
    );

    test(
      "copy, then dump: every node refuses to start until the bucket is copied again",
      async () => {
        await using backup = await setUp("copy-first", NO_UPLOADS);
        const expected = await backup.copyThenDump();
        await using restored = await Cluster.create(await backup.dump.restore(), uriOf(minio(), backup.copy), NO_UPLOADS);
        for (const rejection of await restored.failToStart()) {
          expect(rejection).toMatch(/^pico: WAL segment \d+ of .+ is missing, but its writer's last heartbeat .+ older than the database/);
        }
        await backup.copyBucket();
        await restored.start();
        expect(await restored.read(expected.keys())).toEqual(expected);
      },
      TEST_MS,
    );

    longTest(
      "copy, then dump, with uploads between: startup waits until the newer data objects are copied",
      async () => {
        await using backup = await setUp("copy-first-uploaded", QUICK_UPLOADS);
        const expected = await backup.copyThenDump();
        await using restored = await Cluster.create(await backup.dump.restore(), uriOf(minio(), backup.copy), QUICK_UPLOADS);
        const starting = restored.start();
        for (const node of restored.nodes) {
          await eventually("the node logs the missing objects", async () =>
            /is older than the database: .+ it lacks /.test(node.process.logTail()),
          );
        }
        await backup.copyBucket();
        await starting;
        expect(await restored.read(expected.keys())).toEqual(expected);
      },
      TEST_MS,
    );

    longTest(
      "copy, then dump, and the bucket is lost: --accept-missing serves what the copy contains",
      async () => {
        await using backup = await setUp("copy-only", NO_UPLOADS);
        const { cluster } = backup;
        // The third node owns no stream and has written nothing, so the copy has no data of it.
        await cluster.write("before", 2);
        const copied = new Map(cluster.acknowledged);
        await backup.copyBucket();
        await cluster.write("between", 2);
        await backup.takeDump();
        await cluster.kill();
        await emptyBucket(minio(), backup.bucket);
        await using restored = await Cluster.create(await backup.dump.restore(), uriOf(minio(), backup.copy), NO_UPLOADS);
        for (const rejection of await restored.failToStart()) expect(rejection).toContain("--accept-missing");
        await restored.start("--accept-missing");
        expect(await restored.read(copied.keys())).toEqual(copied);
        await restored.write("later");
        await restored.kill();
        await restored.start();
        expect(await restored.read(restored.acknowledged.keys())).toEqual(restored.acknowledged);
      },
      TEST_MS,
    );

    longTest(
      "a database rollback stops every node, and they refuse to start until the newest database is restored",
      async () => {
        await using backup = await setUp("set-back", NO_UPLOADS);
        const { cluster } = backup;
        await cluster.write("before");
        await backup.takeDump();
        await cluster.write("between");
        using newest = new DatabaseDump(server(), home);
        await newest.take(backup.database);
        await backup.rollBackDatabase();
        await cluster.expectRollbackExit();
        for (const rejection of await cluster.failToStart()) expect(rejection).toContain("the database is older than the stored data");
        await newest.rollBack(backup.database);
        await cluster.start();
        expect(await cluster.read(cluster.acknowledged.keys())).toEqual(cluster.acknowledged);
      },
      TEST_MS,
    );

    longTest(
      "after a database rollback, one start with --accept-missing loses only the streams created since",
      async () => {
        await using backup = await setUp("set-back-for-good", NO_UPLOADS);
        const { cluster } = backup;
        await cluster.write("before");
        const known = [...cluster.acknowledged.keys()];
        await backup.takeDump();
        await cluster.write("between");
        using newest = new DatabaseDump(server(), home);
        await newest.take(backup.database);
        await backup.rollBackDatabase();
        await cluster.expectRollbackExit();
        for (const rejection of await cluster.failToStart()) expect(rejection).toContain("--accept-missing");
        await cluster.start("--accept-missing");
        for (const stream of [...cluster.acknowledged.keys()].filter((name) => !known.includes(name))) {
          expect((await cluster.read([stream])).get(stream)).toBe("404");
          cluster.acknowledged.delete(stream);
        }
        expect(await cluster.read(known)).toEqual(cluster.acknowledged);
        await cluster.write("later");
        await cluster.kill();
        await cluster.start();
        expect(await cluster.read(cluster.acknowledged.keys())).toEqual(cluster.acknowledged);
        // The abandoned database is rejected from now on.
        await cluster.kill();
        await newest.rollBack(backup.database);
        for (const rejection of await cluster.failToStart()) expect(rejection).toContain("the database is older than the stored data");
      },
      TEST_MS,
    );

    longTest(
      "a database rollback across restarts, uploads and WAL trims keeps the records up to the dump, and every stream accepts appends",
      async () => {
        await using backup = await setUp("set-back-uploaded", QUICK_UPLOADS);
        const { cluster } = backup;
        await cluster.write("before");
        const known = new Map(cluster.acknowledged);
        await backup.takeDump();
        await cluster.kill();
        await cluster.start();
        await cluster.write("between");
        await backup.rollBackDatabase();
        await cluster.expectRollbackExit();
        for (const rejection of await cluster.failToStart()) expect(rejection).toContain("--accept-missing");
        await cluster.start("--accept-missing");
        expect(await cluster.read(known.keys())).toEqual(known);
        cluster.acknowledged.clear();
        for (const [stream, body] of known) cluster.acknowledged.set(stream, body);
        await cluster.write("later");
        await cluster.kill();
        await cluster.start();
        expect(await cluster.read(cluster.acknowledged.keys())).toEqual(cluster.acknowledged);
      },
      TEST_MS,
    );

    longTest(
      "after the database is lost, one node restored from the mirror serves everything that three nodes acknowledged",
      async () => {
        await using backup = await setUp("mirrored", NO_UPLOADS);
        const { cluster } = backup;
        await cluster.write("before");
        await cluster.kill();
        await using node = await TestNode.create();
        const locations = ["--meta-url", `sqlite:${join(node.folder, "meta.db")}`, "--storage", uriOf(minio(), backup.bucket)];
        const { exitCode, errors } = await PicoCommand.run(["restore", ...locations, "--json"], "", minio().environment);
        expect([exitCode, errors]).toEqual([0, ""]);
        await node.start(...locations);
        const client = new ClusterClient([node.ports.pico]);
        for (const [stream, body] of cluster.acknowledged) {
          const response = await client.request({ method: "GET", path: `${stream}?format=raw` });
          expect([stream, response.status, response.body.toString()]).toEqual([stream, 200, body]);
        }
        client.close();
      },
      TEST_MS,
    );

    longTest(
      "dump, then copy, without a GC hold: every node refuses to start, because objects were deleted in between",
      async () => {
        await using backup = await setUp("no-hold", QUICK_UPLOADS);
        const { cluster } = backup;
        await cluster.write("before");
        await backup.takeDump();
        await cluster.write("between");
        await backup.copyBucket();
        await using restored = await backup.loseAndRestore();
        for (const rejection of await restored.failToStart()) expect(rejection).toContain("the database is older than the stored data");
      },
      TEST_MS,
    );
  });
});
