/** Real nodes of each release are upgraded one at a time, under appends, reads and creates. */
import { expect, test } from "bun:test";
import { Kafka, logLevel, type Transaction } from "kafkajs";
import { freePort } from "../../../../scripts/free-port.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { IS_LONG_RUN, longTest } from "../../../support/long-run.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { pendingOf, SubscriptionRequests } from "../../../support/subscription-requests.ts";
import { extractRelease, isReleaseThere, RELEASE_MISSING, SECOND_RELEASE, THIRD_RELEASE } from "../../compatibility/release.ts";
import { ClusterLoad, LIGHT_LOAD_PAUSE_MS } from "../cluster-load.ts";
import type { HttpRequest } from "../http-connection.ts";
import type { Program } from "../node-process.ts";
import { PostgresCluster } from "../postgres-cluster.ts";
import { program } from "../test-node.ts";
import { settingsRequest } from "../topics/topic-requests.ts";
import { WrittenTopic } from "../topics/written-topic.ts";

const PAUSE_MS = IS_LONG_RUN ? 0 : LIGHT_LOAD_PAUSE_MS;
const TEST_MS = 400_000;
const START_MS_MAX = 90_000;
const STREAMS = 6;
const LAST_NODE = 3;
const OLDER_VERSION = /cannot be used yet: node \d runs an older version; upgrade it first/;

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

/** Sends the request to an upgraded node, follows its redirects, and waits out any 503 that has another reason than the version. */
async function expectRejected(
  cluster: PostgresCluster,
  request: HttpRequest,
  allowedStatus: number | null = null,
  listener = "pico",
): Promise<void> {
  const { method, path, headers = {}, body = null } = request;
  let [status, text] = [0, ""];
  await eventually(`${method} ${path} gets a final response`, async () => {
    const response = await fetch(`http://127.0.0.1:${cluster.node(1).ports[listener]}${path}`, { method, headers, body });
    [status, text] = [response.status, await response.text()];
    return status !== 503 || OLDER_VERSION.test(text);
  });
  if (status !== allowedStatus) expect([request, status, text]).toEqual([request, 503, expect.stringMatching(OLDER_VERSION)]);
}

/** `streams` exist, on old and new nodes. */
async function expectFeaturesRejected(cluster: PostgresCluster, streams: readonly string[]): Promise<void> {
  for (const header of [{ "pico-partitions": "4" }, { "pico-segments": "1..4" }, { "pico-retention-ms": "60000" }]) {
    const headers = { "content-type": "text/plain", ...header };
    await expectRejected(cluster, { method: "PUT", path: "/new", headers });
    // An upgraded owner reports the different settings. The release would ignore the header and respond with 200.
    for (const path of streams) await expectRejected(cluster, { method: "PUT", path, headers }, 409);
  }
  for (const name of streams) {
    for (const change of [{ partitions: 4 }, { retentionMs: 60_000 }]) await expectRejected(cluster, settingsRequest(name, change));
    // An upgraded owner rejects this value. The release would ignore it and read from the start.
    for (const query of ["since=x", "last=x"]) await expectRejected(cluster, { method: "GET", path: `${name}?${query}` }, 400);
  }
  const subscription = {
    method: "PUT",
    path: "/__ds/subscriptions/s",
    body: '{"type": "pull-wake", "pattern": "*", "wake_stream": "w"}',
  } as const;
  await expectRejected(cluster, subscription, null, "durableStreams");
  expect((await cluster.node(1).send({ method: "HEAD", path: "/new" })).status).toBe(404);
}

async function expectFourthFeaturesRejected(cluster: PostgresCluster): Promise<void> {
  await clientOf(cluster, 2).queue("old").create();
  await expectRejected(cluster, { method: "GET", path: "/_sys/search/old?text=a" });
  await expectRejected(cluster, { method: "GET", path: "/_sys/queues/old/messages" });
  await expectRejected(cluster, { method: "PUT", path: "/_sys/queues/old/schedules/s", body: '{"everyMs":1000,"body":"a"}' });
  await expectRejected(cluster, { method: "PATCH", path: "/_sys/queues/old", body: '{"paused":true}' });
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

/** For two nodes. The second step is a rollback, which must be possible while a node of the release is live. */
function stepsWithRollback(released: Program): (readonly [nodeId: number, next: Program])[] {
  return [
    [1, program],
    [1, released],
    [2, program],
    [1, program],
  ];
}

/** Completes work that was begun before a node was replaced. */
type Finish = () => Promise<void>;

function clientOf(cluster: PostgresCluster, nodeId: number): PicoClient {
  return new PicoClient({ url: `http://127.0.0.1:${cluster.node(nodeId).ports.pico}` });
}

/** Leases two messages of a queue that is created on `nodeId`. Its source and its worker are on the other node. */
async function beginJobs(cluster: PostgresCluster, nodeId: number, name: string): Promise<Finish> {
  await clientOf(cluster, nodeId).queue(name).create({ leaseMs: TEST_MS });
  await moveTo(cluster, 3 - nodeId, `/${name}`);
  const queue = clientOf(cluster, 3 - nodeId).queue(name);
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

describeOnPostgres("a cluster of a release", (server) => {
  describeOnMinio("on a bucket", (minio) => {
    (isSkipped ? test.skip : longTest)(
      "loses nothing in a rolling upgrade, rejects new features until its end, and then refuses the release",
      async () => {
        using release = await extractRelease();
        const locations = { metadata: server().url(await server().makeDatabase()), storage: minio().uri("/upgrade") };
        await using cluster = await PostgresCluster.start({ ...locations, program: release.program });
        using orders = new WrittenTopic(cluster.portsFrom(LAST_NODE), "/orders");
        await orders.create({});
        await orders.write();
        const load = await ClusterLoad.start(cluster, STREAMS, PAUSE_MS);
        const streams = [orders.name, ...load.producers.map(({ stream }) => stream)];
        try {
          await replace(cluster, load, 1, program);
          await expectFeaturesRejected(cluster, streams);
          // Nothing that the release cannot read has been written, so the way back is still open.
          await replace(cluster, load, 1, release.program);
          for (const nodeId of [1, 2]) await replace(cluster, load, nodeId, program);
          await expectFeaturesRejected(cluster, streams);
          await replace(cluster, load, LAST_NODE, program);

          await orders.send(settingsRequest(orders.name, { partitions: 4, retentionMs: 86_400_000 }), 200);
          await orders.retryLastWrite({ "pico-partitions": "1" });
          await orders.write();
          expect(await orders.activeIds()).toEqual([0, 1, 2, 3]);
        } finally {
          await load.stop();
        }
        expect(load.problems).toEqual([]);

        const last = cluster.node(LAST_NODE);
        expect(await last.process.stop()).toBe(0);
        last.program = release.program;
        const flags = ["--node-id", String(LAST_NODE), "--meta-url", locations.metadata, "--storage", locations.storage];
        const { exitCode, errors } = await last.failToStart({ flags });
        expect([exitCode, errors]).toEqual([1, expect.stringMatching(/^pico: .+; run a newer one/)]);

        expect(await load.verify(1)).toEqual([]);
        expect(await orders.verify(orders.ledger, false)).toBe(orders.ledger.acknowledgedCount);
      },
      TEST_MS,
    );

    (isSkipped ? test.skip : longTest)(
      "serves topics and subscriptions across nodes throughout a rolling upgrade from the second release",
      async () => {
        using release = await extractRelease(SECOND_RELEASE);
        const locations = { metadata: server().url(await server().makeDatabase()), storage: minio().uri("/second-upgrade") };
        await using cluster = await PostgresCluster.start({ ...locations, program: release.program, size: 2 });
        using orders = new WrittenTopic(cluster.portsFrom(1), "/orders");
        await orders.create({ "pico-partitions": "4" });
        await orders.write();
        const load = await ClusterLoad.start(cluster, STREAMS, PAUSE_MS);
        try {
          for (const [round, [nodeId, next]] of stepsWithRollback(release.program).entries()) {
            await replace(cluster, load, nodeId, next);
            await orders.write();
            if (next === program) await expectMessagesUnderstood(cluster, round);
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

    test.skipIf(isSkipped)(
      "keeps leases, wakes, offsets and open transactions throughout a rolling upgrade from the third release",
      async () => {
        using release = await extractRelease(THIRD_RELEASE);
        const locations = { metadata: server().url(await server().makeDatabase()), storage: minio().uri("/third-upgrade") };
        const brokers = [await freePort(), await freePort()].map((port) => `127.0.0.1:${port}`);
        const flagsOf = (nodeId: number) => ["--kafka-listen", brokers[nodeId - 1]];
        await using cluster = await PostgresCluster.start({ ...locations, program: release.program, size: 2, flagsOf });
        const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING, retry: { retries: 20, maxRetryTime: 1000 } });
        const load = await ClusterLoad.start(cluster, 2, PAUSE_MS);
        try {
          for (const [round, [nodeId, next]] of stepsWithRollback(release.program).entries()) {
            const begun = [1, 2].flatMap((home) => [
              beginJobs(cluster, home, `jobs-${round}-${home}`),
              beginWake(cluster, home),
              beginTransaction(cluster, home, `ledger-${round}-${home}`, kafka),
            ]);
            const unfinished = await Promise.all(begun);
            await replace(cluster, load, nodeId, next);
            await Promise.all(unfinished.map((finish) => finish()));
            if (round > 0) continue;
            await expectMessagesUnderstood(cluster, round);
            await expectFourthFeaturesRejected(cluster);
          }
        } finally {
          await load.stop();
        }
        expect(load.problems).toEqual([]);
        expect(await load.verify(1)).toEqual([]);
      },
      TEST_MS,
    );
  });
});
