/**
 * Three real nodes, a dump of their Postgres and a copy of their bucket, in either order: what was acknowledged before
 * both is there again, or the start is refused and says why. Nothing comes back shorter than it was without a word.
 */
import { expect, test } from "bun:test";
import { join } from "node:path";
import type { MinioServer } from "../../../scripts/minio.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { describeWithPostgresTools } from "../../support/postgres.ts";
import { ClusterClient } from "./cluster-client.ts";
import { DatabaseDump, emptyBucket, syncBuckets } from "./cluster-copies.ts";
import { eventually } from "./eventually.ts";
import { PicoCommand } from "./pico-command.ts";
import { TestNode } from "./test-node.ts";

const TEST_MS = 180_000;
const NODES = 3;
const TEXT = { "content-type": "text/plain" };
/** Longer than two heartbeats, and than an upload with its trim. */
const SETTLED_MS = 2500;
/** Never within a test. */
const NO_UPLOADS = ["--wal-upload-interval-ms", "0"];
const QUICK_UPLOADS = ["--wal-upload-interval-ms", "500"];

class Cluster implements AsyncDisposable {
  /** By stream, what was acknowledged. */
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

  /** The refusals of all nodes. */
  async refused(): Promise<string[]> {
    const ends = await Promise.all(this.nodes.map((node, at) => node.refused({ flags: ["--node-id", String(at + 1), ...this.flags] })));
    expect(ends.map(({ exitCode }) => exitCode)).toEqual(ends.map(() => 1));
    return ends.map(({ errors }) => errors);
  }

  /** Each node notices that the database lost what it had applied, and ends. */
  async endedBySetBack(): Promise<void> {
    for (const node of this.nodes) {
      expect(await node.process.exited).toEqual({ exitCode: 1, signal: null });
      expect(node.process.lastWords()).toContain("rolled back or replaced; nothing was deleted");
    }
  }

  /** A new stream on each of the first `owners` nodes, and a record in every stream there is. */
  async write(phase: string, owners = NODES): Promise<void> {
    for (const [at, node] of this.nodes.slice(0, owners).entries()) {
      await node.create(`/${phase}-${at + 1}`);
      this.acknowledged.set(`/${phase}-${at + 1}`, "");
    }
    for (const [stream, before] of this.acknowledged) {
      const { status } = await this.client.ask({ method: "POST", path: stream, headers: TEXT, body: `${phase};` });
      expect([stream, status]).toEqual([stream, 200]);
      this.acknowledged.set(stream, `${before}${phase};`);
    }
    await Bun.sleep(SETTLED_MS);
  }

  /** Status and body of each of the streams, from whichever node has it. */
  async read(streams: Iterable<string>): Promise<Map<string, string>> {
    const found = new Map<string, string>();
    for (const stream of streams) {
      const { status, body } = await this.client.ask({ method: "GET", path: `${stream}?format=raw` });
      found.set(stream, status === 200 ? body.toString() : String(status));
    }
    return found;
  }

  async hold(): Promise<void> {
    const { exitCode, errors } = await PicoCommand.run(["admin", "gc", "hold", "--admin-endpoint", this.#adminAddress]);
    expect([exitCode, errors]).toEqual([0, ""]);
  }

  /** What the store lacks, or has damaged, by the cluster's own word. */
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
    /** A cluster in a bucket of its own, and another bucket for the copy. */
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
        setDatabaseBack: () => dump.setBack(database),
        copyBucket: () => syncBuckets(minio(), bucket, copy),
        /** The wrong order, with writes before and between, and then the machines are gone. Returns all that was acknowledged. */
        async copyThenDump(): Promise<Map<string, string>> {
          await cluster.hold();
          await cluster.write("before");
          await syncBuckets(minio(), bucket, copy);
          await cluster.write("between");
          await dump.take(database);
          await cluster.kill();
          return cluster.acknowledged;
        },
        /** The machines, the database and the bucket are gone; another cluster on the dump, and a bucket of the old name. */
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
      "dumped, then copied, under a hold: all is there that was acknowledged before the copy, except in streams created behind the dump",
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

    test(
      "copied, then dumped: every node refuses, for the bucket is older than the database; copied once more, all is there",
      async () => {
        await using backup = await setUp("copy-first", NO_UPLOADS);
        const expected = await backup.copyThenDump();
        await using restored = await Cluster.create(await backup.dump.restore(), uriOf(minio(), backup.copy), NO_UPLOADS);
        for (const refusal of await restored.refused()) {
          expect(refusal).toMatch(/^pico: WAL segment \d+ of .+ is missing, but its writer's last heartbeat .+ older than the database/);
        }
        await backup.copyBucket();
        await restored.start();
        expect(await restored.read(expected.keys())).toEqual(expected);
      },
      TEST_MS,
    );

    test(
      "copied, then dumped, with uploads between: the starts wait for the data objects that came since, and go on when they are copied",
      async () => {
        await using backup = await setUp("copy-first-uploaded", QUICK_UPLOADS);
        const expected = await backup.copyThenDump();
        await using restored = await Cluster.create(await backup.dump.restore(), uriOf(minio(), backup.copy), QUICK_UPLOADS);
        const starting = restored.start();
        for (const node of restored.nodes) {
          await eventually("it says what it waits for", async () =>
            /is older than the database: .+ it lacks /.test(node.process.lastWords()),
          );
        }
        await backup.copyBucket();
        await starting;
        expect(await restored.read(expected.keys())).toEqual(expected);
      },
      TEST_MS,
    );

    test(
      "copied, then dumped, and the bucket is gone: what the copy has is served once an operator gives up the rest",
      async () => {
        await using backup = await setUp("copy-only", NO_UPLOADS);
        const { cluster } = backup;
        // The third node owns nothing and has written nothing, so nothing in the copy is of it.
        await cluster.write("before", 2);
        const copied = new Map(cluster.acknowledged);
        await backup.copyBucket();
        await cluster.write("between", 2);
        await backup.takeDump();
        await cluster.kill();
        await emptyBucket(minio(), backup.bucket);
        await using restored = await Cluster.create(await backup.dump.restore(), uriOf(minio(), backup.copy), NO_UPLOADS);
        for (const refusal of await restored.refused()) expect(refusal).toContain("--accept-missing");
        await restored.start("--accept-missing");
        expect(await restored.read(copied.keys())).toEqual(copied);
        await restored.write("later");
        await restored.kill();
        await restored.start();
        expect(await restored.read(restored.acknowledged.keys())).toEqual(restored.acknowledged);
      },
      TEST_MS,
    );

    test(
      "the database is set back to a dump under the running nodes: each stops, is refused from then on, and has all again with the newest one",
      async () => {
        await using backup = await setUp("set-back", NO_UPLOADS);
        const { cluster } = backup;
        await cluster.write("before");
        await backup.takeDump();
        await cluster.write("between");
        using newest = new DatabaseDump(server(), home);
        await newest.take(backup.database);
        await backup.setDatabaseBack();
        await cluster.endedBySetBack();
        for (const refusal of await cluster.refused()) expect(refusal).toContain("the database is older than the stored data");
        await newest.setBack(backup.database);
        await cluster.start();
        expect(await cluster.read(cluster.acknowledged.keys())).toEqual(cluster.acknowledged);
      },
      TEST_MS,
    );

    test(
      "it is set back and the newest one is gone: given up once, the streams since are missing, and nothing else",
      async () => {
        await using backup = await setUp("set-back-for-good", NO_UPLOADS);
        const { cluster } = backup;
        await cluster.write("before");
        const known = [...cluster.acknowledged.keys()];
        await backup.takeDump();
        await cluster.write("between");
        using newest = new DatabaseDump(server(), home);
        await newest.take(backup.database);
        await backup.setDatabaseBack();
        await cluster.endedBySetBack();
        for (const refusal of await cluster.refused()) expect(refusal).toContain("--accept-missing");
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
        // The one that was given up is refused from here on.
        await cluster.kill();
        await newest.setBack(backup.database);
        for (const refusal of await cluster.refused()) expect(refusal).toContain("the database is older than the stored data");
      },
      TEST_MS,
    );

    test(
      "the same where the nodes were restarted since, and uploaded and trimmed their logs: the records up to the dump are there, and every stream goes on",
      async () => {
        await using backup = await setUp("set-back-uploaded", QUICK_UPLOADS);
        const { cluster } = backup;
        await cluster.write("before");
        const known = new Map(cluster.acknowledged);
        await backup.takeDump();
        await cluster.kill();
        await cluster.start();
        await cluster.write("between");
        await backup.setDatabaseBack();
        await cluster.endedBySetBack();
        for (const refusal of await cluster.refused()) expect(refusal).toContain("--accept-missing");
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

    test(
      "the database is lost, and the bucket has the mirror of its log: one node goes on with all that the three had acknowledged",
      async () => {
        await using backup = await setUp("mirrored", [...NO_UPLOADS, "--mirror", "on"]);
        const { cluster } = backup;
        await cluster.write("before");
        await cluster.kill();
        await using node = await TestNode.create();
        const places = ["--meta-url", `sqlite:${join(node.folder, "meta.db")}`, "--storage", uriOf(minio(), backup.bucket)];
        const { exitCode, errors } = await PicoCommand.run(["restore", ...places, "--json"], "", minio().environment);
        expect([exitCode, errors]).toEqual([0, ""]);
        await node.start(...places);
        const client = new ClusterClient([node.ports.pico]);
        for (const [stream, body] of cluster.acknowledged) {
          const answer = await client.ask({ method: "GET", path: `${stream}?format=raw` });
          expect([stream, answer.status, answer.body.toString()]).toEqual([stream, 200, body]);
        }
        client.close();
      },
      TEST_MS,
    );

    test(
      "dumped, then copied, without a hold: what was deleted between is missed by the dump, and every node refuses",
      async () => {
        await using backup = await setUp("no-hold", QUICK_UPLOADS);
        const { cluster } = backup;
        await cluster.write("before");
        await backup.takeDump();
        await cluster.write("between");
        await backup.copyBucket();
        await using restored = await backup.loseAndRestore();
        for (const refusal of await restored.refused()) expect(refusal).toContain("the database is older than the stored data");
      },
      TEST_MS,
    );
  });
});
