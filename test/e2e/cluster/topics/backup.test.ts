/** Backups and restores of topics that have been reshaped, with real nodes. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeWithPostgresTools } from "../../../support/postgres.ts";
import { DatabaseDump, emptyBucket, syncBuckets } from "../cluster-copies.ts";
import { PicoCommand } from "../pico-command.ts";
import { PostgresCluster } from "../postgres-cluster.ts";
import { describe } from "../stream-requests.ts";
import { TestNode } from "../test-node.ts";
import { reshapeRequest, settingsRequest } from "./topic-requests.ts";
import { WrittenTopic } from "./written-topic.ts";

setDefaultTimeout(180_000);

const ELASTIC = { "pico-segments": "1..8" };

async function pico(args: readonly string[], environment: Readonly<Record<string, string>> = {}): Promise<void> {
  const { exitCode, errors } = await PicoCommand.run(args, "", environment);
  if (exitCode !== 0) throw new Error(`pico ${args.join(" ")} exited with ${exitCode}: ${errors}`);
}

function gc(node: TestNode, action: "hold" | "release"): Promise<void> {
  return pico(["admin", "gc", action, "--admin-endpoint", `http://127.0.0.1:${node.ports.admin}`]);
}

/** Expects exactly the acknowledged records, even after a retry of the last batch, and that the topic takes more. */
async function expectIntact(topic: WrittenTopic): Promise<void> {
  await topic.retryLastWrite();
  expect(await topic.verify(topic.ledger)).toBe(topic.ledger.acknowledgedCount);
  await topic.write();
  expect(await topic.verify(topic.ledger)).toBe(topic.ledger.acknowledgedCount);
}

test("pico backup of a running node keeps a reshaped topic and its producers", async () => {
  await using node = await TestNode.create();
  await node.start();
  using topic = new WrittenTopic([node.ports.pico], "/orders");
  await topic.create(ELASTIC);
  await topic.writeWithReshapes();
  // The new segment has only what it inherits.
  await topic.reshape({ merge: [3, 5] });
  const copy = join(node.folder, "copy");
  await pico(["backup", "--to", copy, "--data-dir", node.dataDirectory]);
  await node.restart("--data-dir", copy);
  expect(await topic.activeIds()).toEqual([6]);
  await expectIntact(topic);
});

test("a restore from the mirror keeps what a new segment or partition acknowledged just before the loss", async () => {
  await using node = await TestNode.create();
  await node.start("--mirror", "on");
  const loseAndRestore = async () => {
    await node.process.kill();
    for (const suffix of ["", "-wal", "-shm"]) rmSync(join(node.dataDirectory, `meta.db${suffix}`), { force: true });
    await pico(["restore", "--data-dir", node.dataDirectory]);
    await node.start("--mirror", "on");
  };
  using topic = new WrittenTopic([node.ports.pico], "/orders");
  await topic.create(ELASTIC);
  await topic.writeWithReshapes();
  await loseAndRestore();
  expect(await topic.activeIds()).toEqual([3, 5]);
  await expectIntact(topic);

  using grown = new WrittenTopic([node.ports.pico], "/grown");
  await grown.create({});
  await grown.write();
  await grown.send(settingsRequest(grown.name, { partitions: 4 }), 200);
  await grown.write();
  await loseAndRestore();
  expect(await grown.verify(grown.ledger, false)).toBe(grown.ledger.acknowledgedCount);
});

describeWithPostgresTools("a cluster on Postgres", (server, home) => {
  describeOnMinio("and a bucket", (minio) => {
    const uriOf = (bucket: string) => `s3://${bucket}?endpoint=${minio().endpoint}&pathStyle=true`;

    test("a GC hold pauses reshapes and growth, so a dump and a later copy restore every record", async () => {
      const database = await server().makeDatabase();
      for (const bucket of ["topics-own", "topics-copy"]) await minio().makeBucket(bucket);
      let metadata = server().url(database);
      await using cluster = await PostgresCluster.start({
        metadata,
        storage: uriOf("topics-own"),
        size: 2,
        flagsOf: () => ["--meta-url", metadata],
      });
      const [first, second] = [cluster.node(1), cluster.node(2)];
      using topic = new WrittenTopic(cluster.portsFrom(2), "/orders");
      await topic.create(ELASTIC);
      await topic.writeWithReshapes();
      await second.create("/plain");

      await gc(first, "hold");
      using dump = new DatabaseDump(server(), home);
      await dump.take(database);
      for (const request of [reshapeRequest(topic.name, { split: 3 }), settingsRequest("/plain", { partitions: 2 })]) {
        const response = await second.send(request);
        expect(describe(response)).toMatch(/^503 .+ garbage collection is held for a backup/);
      }
      await topic.write();
      await syncBuckets(minio(), "topics-own", "topics-copy");

      await Promise.all(cluster.nodes.map((node) => node.process.kill()));
      await emptyBucket(minio(), "topics-own");
      await syncBuckets(minio(), "topics-copy", "topics-own");
      metadata = await dump.restore();
      for (const nodeId of [1, 2]) await cluster.spawn(nodeId).ready();
      await expectIntact(topic);
      await gc(first, "release");
      await topic.reshape({ split: 3 });
      expect(await topic.activeIds()).toEqual([5, 6, 7]);
    });

    test("a restore from the mirror keeps what new partitions on other nodes acknowledged just before the loss", async () => {
      await minio().makeBucket("topics-mirrored");
      const storage = uriOf("topics-mirrored");
      const metadata = server().url(await server().makeDatabase());
      await using cluster = await PostgresCluster.start({ metadata, storage });
      await using restored = await TestNode.create();
      using topic = new WrittenTopic(cluster.portsFrom(2), "/orders");
      await topic.create({ "pico-partitions": "2" });
      await topic.write();
      await topic.send(settingsRequest(topic.name, { partitions: 8 }), 200);
      await topic.write();
      await Promise.all(cluster.nodes.map((node) => node.process.kill()));

      const locations = ["--meta-url", `sqlite:${join(restored.folder, "meta.db")}`, "--storage", storage];
      await pico(["restore", ...locations], minio().environment);
      await restored.start(...locations);
      using reader = new WrittenTopic([restored.ports.pico], topic.name);
      expect(await reader.verify(topic.ledger, false)).toBe(topic.ledger.acknowledgedCount);
    });
  });
});
