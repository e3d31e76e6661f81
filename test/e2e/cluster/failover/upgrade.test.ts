/** Real nodes of the floor release are upgraded one at a time, and one is taken back on the way, under appends, reads and creates. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Kafka, logLevel, type Transaction } from "kafkajs";
import { freePort } from "../../../../scripts/free-port.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { IS_LONG_RUN } from "../../../support/long-run.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { pendingOf, SubscriptionRequests } from "../../../support/subscription-requests.ts";
import { extractRelease, FLOOR_COMMIT, isReleaseThere, RELEASE_MISSING } from "../../compatibility/release.ts";
import { ClusterLoad, LIGHT_LOAD_PAUSE_MS } from "../cluster-load.ts";
import type { Program } from "../node-process.ts";
import { PostgresCluster } from "../postgres-cluster.ts";
import { program, type TestNode } from "../test-node.ts";
import { WrittenTopic } from "../topics/written-topic.ts";

const PAUSE_MS = IS_LONG_RUN ? 0 : LIGHT_LOAD_PAUSE_MS;
const TEST_MS = 400_000;
const START_MS_MAX = 90_000;

const isSkipped = !isReleaseThere();
if (isSkipped) console.log(`skipped: rolling upgrade: ${RELEASE_MISSING}`);

/** Restarts a node with another program, and waits until every stream takes appends again. */
async function replace(cluster: PostgresCluster, load: ClusterLoad, nodeId: number, next: Program): Promise<void> {
  const node = cluster.node(nodeId);
  expect(await node.process.stop()).toBe(0);
  node.program = next;
  await cluster.spawn(nodeId).ready(START_MS_MAX);
  const readyMs = performance.now();
  await Promise.all(load.producers.map((producer) => producer.acknowledgedSince(readyMs)));
}

/** Each node writes and reads a partition on the other, and runs a subscription whose streams are on the other. */
async function expectMessagesUnderstood(cluster: PostgresCluster, round: number): Promise<void> {
  const urlOf = (nodeId: number) => `http://127.0.0.1:${cluster.node(nodeId).ports.durableStreams}`;
  for (const nodeId of [1, 2]) {
    using topic = new WrittenTopic([cluster.node(nodeId).ports.pico], `/topic-${round}-${nodeId}`);
    await topic.create({ "pico-partitions": "2" });
    for (const segment of [0, 1]) await moveTo(cluster, segment + 1, topic.name, segment);
    await topic.write();
    expect(await topic.verify(topic.ledger)).toBe(topic.ledger.acknowledgedCount);

    const requests = new SubscriptionRequests(urlOf(nodeId), urlOf(3 - nodeId));
    await requests.createPullWake();
    await requests.stream("PUT", "events/a");
    for (const path of ["wake", "events/a"]) await moveTo(cluster, 3 - nodeId, `${requests.root}/${path}`);
    for (const tail of [1, 2]) {
      await requests.stream("POST", "events/a", [tail]);
      await requests.wakeEvents(tail);
      const wake = await requests.claim();
      expect(pendingOf(wake)).toEqual([`events/a ${tail - 1}-${tail}`]);
      expect((await requests.ack(wake)).status).toBe(200);
    }
  }
}

async function moveTo(cluster: PostgresCluster, toNode: number, stream: string, segment?: number): Promise<void> {
  const admin = `http://127.0.0.1:${cluster.node(toNode).ports.admin}/admin`;
  await eventually(`node ${toNode} owns ${stream}`, async () => {
    const state = await (await fetch(`${admin}/streams${stream}${segment === undefined ? "" : `?segment=${segment}`}`)).json();
    if (state.ownerNodeId === toNode) return true;
    const body = JSON.stringify({ stream, segment, toNode });
    await fetch(`${admin}/transfer`, { method: "POST", headers: { "content-type": "application/json" }, body });
    return false;
  });
}

async function mirrorOf(node: TestNode) {
  return JSON.parse(String((await node.admin("/admin/cluster")).body)).mirror;
}

/** For two nodes. The way back is open only while an old node runs. */
function stepsOfUpgrade(released: Program): (readonly [nodeId: number, next: Program])[] {
  return [
    [1, program],
    [1, released],
    [1, program],
    [2, program],
  ];
}

/** Completes work that was begun before a node was replaced. */
type Finish = () => Promise<void>;

function clientOf(cluster: PostgresCluster, nodeId: number, Client = PicoClient): PicoClient {
  return new Client({ url: `http://127.0.0.1:${cluster.node(nodeId).ports.pico}` });
}

/** Leases two messages of a queue that is created on `nodeId`. Its source and its worker are on the other node. */
async function beginJobs(cluster: PostgresCluster, nodeId: number, name: string, Client: typeof PicoClient): Promise<Finish> {
  await clientOf(cluster, nodeId, Client).queue(name).create({ leaseMs: TEST_MS });
  await moveTo(cluster, 3 - nodeId, `/${name}`);
  const queue = clientOf(cluster, 3 - nodeId, Client).queue(name);
  for (const job of ["done", "bad", "waiting"]) await queue.send(job);
  const [done, bad] = await queue.receive({ max: 2, waitMs: 30_000 });
  expect(await queue.updateSettings({ attemptsMax: 9 })).toMatchObject({ ready: 1, leased: 2 });
  return async () => {
    expect(await queue.settle({ ack: [done.receipt], reject: [{ receipt: bad.receipt }] })).toEqual({ stale: [] });
    expect((await Array.fromAsync(queue.deadLetters())).map((letter) => letter.json())).toEqual(["bad"]);
    expect((await queue.receive({ max: 3, waitMs: 30_000 })).map((message) => message.json())).toEqual(["waiting"]);
    expect([await queue.redrive(), await queue.purge(), await queue.delete()]).toEqual([1, 2, true]);
  };
}

/** Claims a wake of a subscription that is created on `nodeId`. */
async function beginWake(cluster: PostgresCluster, nodeId: number): Promise<Finish> {
  const requests = new SubscriptionRequests(`http://127.0.0.1:${cluster.node(nodeId).ports.durableStreams}`);
  requests.repeatsAfter503 = 60;
  await requests.createPullWake();
  await requests.stream("PUT", "events/a", [1]);
  const wake = await requests.claim();
  return async () => {
    // `fetch` would drop the wake's token on a redirect.
    requests.base = new URL((await requests.send("GET")).url).origin;
    expect((await requests.ack(wake)).status).toBe(200);
    await requests.stream("POST", "events/a", [2]);
    expect(pendingOf(await requests.claim())).toEqual(["events/a 1-2"]);
  };
}

/** Aborts a transaction, commits one and leaves one open. Each writes to both nodes, and a group reads what is committed. */
async function beginTransaction(cluster: PostgresCluster, nodeId: number, topic: string, kafka: Kafka): Promise<Finish> {
  const client = clientOf(cluster, nodeId);
  await client.topic(topic).create({ partitions: 2 });
  for (const segment of [0, 1]) await moveTo(cluster, segment + 1, `/${topic}`, segment);
  const producer = kafka.producer({ transactionalId: topic, transactionTimeout: TEST_MS, idempotent: true, maxInFlightRequests: 1 });
  await producer.connect();
  const begin = async (value: string, offset: string): Promise<Transaction> => {
    const transaction = await producer.transaction();
    for (const partition of [0, 1]) await transaction.send({ topic, messages: [{ partition, value }] });
    await transaction.sendOffsets({ consumerGroupId: `${topic}-input`, topics: [{ topic, partitions: [{ partition: 0, offset }] }] });
    return transaction;
  };
  const expectCommitted = async (value: string, position: number): Promise<void> => {
    const values: string[] = [];
    await eventually(`the group has read ${value}`, async () => {
      for await (const { records } of client.group(topic).consume([`/${topic}`], { live: "off" }))
        values.push(...records.map((record) => record.text()));
      return values.length >= 2;
    });
    expect(values).toEqual([value, value]);
    await eventually(`offset ${position} is committed`, async () =>
      (await client.group(`${topic}-input`).describe()).units.some((unit) => unit.position === position),
    );
  };
  await (await begin("aborted", "0")).abort();
  await (await begin("before", "1")).commit();
  const open = await begin("across", "2");
  await expectCommitted("before", 1);
  return async () => {
    await open.commit().finally(() => producer.disconnect());
    await expectCommitted("across", 2);
  };
}

describeOnPostgres("a cluster of the floor release", (server) => {
  describeOnMinio("on a bucket", (minio) => {
    test.skipIf(isSkipped)(
      "keeps leases, wakes, offsets and open transactions throughout a rolling upgrade",
      async () => {
        using release = await extractRelease(FLOOR_COMMIT);
        // Clients are upgraded last.
        const { PicoClient: ReleasedClient } = await import(join(release.checkout, "src/client/index.ts"));
        const locations = { metadata: server().url(await server().makeDatabase()), storage: minio().uri("/upgrade") };
        const brokers = [await freePort(), await freePort()].map((port) => `127.0.0.1:${port}`);
        const flagsOf = (nodeId: number) => ["--kafka-listen", brokers[nodeId - 1]];
        await using cluster = await PostgresCluster.start({ ...locations, program: release.program, size: 2, flagsOf });
        const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING, retry: { retries: 20, maxRetryTime: 1000 } });
        using orders = new WrittenTopic(cluster.portsFrom(1), "/orders");
        await orders.create({ "pico-partitions": "4" });
        await orders.write();
        const load = await ClusterLoad.start(cluster, 2, PAUSE_MS);
        try {
          for (const [round, [nodeId, next]] of stepsOfUpgrade(release.program).entries()) {
            const begun = [1, 2].flatMap((home) => [
              beginJobs(cluster, home, `jobs-${round}-${home}`, ReleasedClient),
              beginWake(cluster, home),
              beginTransaction(cluster, home, `ledger-${round}-${home}`, kafka),
            ]);
            const unfinished = await Promise.all(begun);
            await replace(cluster, load, nodeId, next);
            await Promise.all(unfinished.map((finish) => finish()));
            await orders.write();
            if (round === 0 || IS_LONG_RUN) await expectMessagesUnderstood(cluster, round);
          }
        } finally {
          await load.stop();
        }
        expect(load.problems).toEqual([]);
        expect(await load.verify(1)).toEqual([]);
        expect(await orders.verify(orders.ledger)).toBe(orders.ledger.acknowledgedCount);
      },
      TEST_MS,
    );

    test.skipIf(isSkipped).each(["stopped", "killed"])(
      "keeps that release out, and starts the mirror, once its last node has been %s",
      async (end) => {
        using release = await extractRelease(FLOOR_COMMIT);
        const locations = { metadata: server().url(await server().makeDatabase()), storage: minio().uri(`/last-${end}`) };
        await using cluster = await PostgresCluster.start({ ...locations, program: release.program, size: 2 });
        const [upgraded, old] = cluster.nodes;
        const isRaised = () => readFileSync(upgraded.logPath, "utf8").includes("all nodes are upgraded");
        const load = await ClusterLoad.start(cluster, 2, PAUSE_MS);
        try {
          await replace(cluster, load, 1, program);
          expect([isRaised(), await mirrorOf(upgraded)]).toEqual([false, null]);
          await (end === "stopped" ? old.process.stop() : old.process.kill());
          await eventually("the log is raised", isRaised, START_MS_MAX);
          await eventually("the mirror has started", async () => (await mirrorOf(upgraded))?.coveredIndex > 0, START_MS_MAX);
          await expect(cluster.spawn(2).ready(START_MS_MAX)).rejects.toThrow();
          expect(old.process.logTail()).toContain("command version");
          old.program = program;
          await cluster.spawn(2).ready(START_MS_MAX);
        } finally {
          await load.stop();
        }
        expect(await load.verify(1)).toEqual([]);
      },
      TEST_MS,
    );
  });
});
