/** Requests for queues whose clients leave while they wait. Every route and every SQS action that changes something has a row. */

import { describe, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { originPolicyOf } from "../../../src/api/http/pipeline/origin-check.ts";
import { ROUTE_FAMILIES } from "../../../src/api/http/routes/table.ts";
import { createHttpListener } from "../../../src/api/http/server/listener.ts";
import { ACTIONS } from "../../../src/api/sqs/actions/table.ts";
import { SqsStats } from "../../../src/api/sqs/server/stats.ts";
import { OWNER_SILENCE_MS, REQUEST_BYTES_DEFAULT } from "../../../src/domain/limits.ts";
import { PicoMount } from "../../../src/node/admin/http/pico-mount.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { buildSqsListener } from "../../../src/node/sqs.ts";
import type { Route } from "../../../src/services/ownership/router.ts";
import { queueStreamName } from "../../../src/services/queues/definitions/queue-service.ts";
import { textHeader } from "../../../src/services/queues/definitions/record-headers.ts";
import { retryTagOf } from "../../../src/services/queues/jobs/retry-tag.ts";
import { formatRef, JOB_HEADERS, refPrefixOf } from "../../../src/wire/jobs.ts";
import { RawSqsClient } from "../../api/sqs/support/raw-client.ts";
import { eventually } from "../../support/eventually.ts";
import { settled } from "../../support/manual-clock.ts";
import { testContext } from "../../support/test-listener.ts";
import { record } from "../../support/test-node.ts";
import { HOUR_MS, PayloadCluster } from "../payloads/payload-cluster.ts";
import { QueueRequests } from "../queues/queue-requests.ts";

setDefaultTimeout(120_000);

const NEVER = new AbortController().signal;
const FAILOVER_MS = 8000;

/** A queue with a dead, a leased, a ready and a delayed job. */
interface Scene {
  readonly name: string;
  readonly receipt: string;
  readonly deadRef: string;
  readonly deadTag: string;
  readonly leasedRef: string;
  readonly delayedRef: string;
  /** A time just after the scene was built. */
  readonly builtByMs: number;
}

type Wait = "failover" | "load";

interface Row {
  /** A route's method and path, or the name of an SQS action. */
  readonly request: string;
  readonly input?: (scene: Scene) => object;
  readonly query?: string;
  readonly ref?: "deadRef" | "leasedRef" | "delayedRef";
  readonly prepare?: (core: NodeCore, name: string, leased: Pick<Scene, "leasedRef" | "receipt">) => Promise<unknown>;
  /** Absent if the request waits for both. */
  readonly waitsOnlyFor?: Wait;
}

const QUEUE = "/_sys/queues/{queue}";
const STEP = { type: "step", name: "charge" };
const arnOf = (name: string): string => `arn:aws:sqs:us-east-1:000000000000:${name}`;

function addSchedule({ queues }: NodeCore, name: string): Promise<unknown> {
  return queues.putSchedule(name, { name: "daily", timing: { everyMs: 24 * HOUR_MS }, record: record("tick") });
}

function addWait({ queues }: NodeCore, name: string, { leasedRef, receipt }: Pick<Scene, "leasedRef" | "receipt">): Promise<unknown> {
  return queues
    .jobs(name)
    .exchangeSteps(leasedRef, { receipt, from: 0, step: { type: "wait", name: "approval", value: null, ms: HOUR_MS } });
}

function redriveCursorOf(queue: string, ref: string, tag: string): string {
  return JSON.stringify({ root: { ref, tag }, retries: [{ queue, jobs: [{ ref, tag }] }], walk: null });
}

function limitKeys({ queues }: NodeCore, name: string): Promise<unknown> {
  return queues.update(name, { keyRateMax: 100 });
}

function addTag({ queues }: NodeCore, name: string): Promise<unknown> {
  return queues.update(name, { labels: { "sqs:tag:team": "a" } });
}

function addMoveTask({ queues, metadata }: NodeCore, name: string): Promise<unknown> {
  const task = { id: "task", status: "RUNNING", moved: 0, total: 1, reportedAtMs: metadata.databaseNowMs() + HOUR_MS };
  return queues.update(name, { labels: { "sqs:move:task": JSON.stringify(task) } });
}

async function addEndedOutput({ queues }: NodeCore, name: string): Promise<void> {
  const sent = await queues.send(name, [{ ...record("job"), headers: [textHeader(JOB_HEADERS.output, "true")] }]);
  const ref = formatRef(refPrefixOf(name), { segmentId: 0, ...sent });
  await queues.jobs(name).openOutput(ref);
  await queues.jobs(name).change(ref, "cancel");
}

const ROWS: readonly Row[] = [
  { request: `PUT ${QUEUE}`, query: "?update=true", input: () => ({ attemptsMax: 9 }), waitsOnlyFor: "load" },
  { request: `PATCH ${QUEUE}`, input: () => ({ attemptsMax: 9 }), waitsOnlyFor: "load" },
  { request: `DELETE ${QUEUE}`, waitsOnlyFor: "load" },
  { request: `POST ${QUEUE}/receive`, input: ({ receipt }) => ({ ack: [receipt] }) },
  { request: `POST ${QUEUE}/settle`, input: ({ receipt }) => ({ reject: [{ receipt }] }) },
  { request: `POST ${QUEUE}/pause-key`, input: () => ({ key: "a", forMs: HOUR_MS }), prepare: limitKeys },
  { request: `POST ${QUEUE}/redrive` },
  { request: `POST ${QUEUE}/purge` },
  { request: `POST ${QUEUE}/discard-results`, input: ({ builtByMs }) => ({ before: builtByMs }), prepare: addEndedOutput },
  { request: `POST ${QUEUE}/messages`, input: () => ({ body: "late" }), waitsOnlyFor: "failover" },
  { request: `DELETE ${QUEUE}/messages/{ref}`, ref: "delayedRef" },
  { request: `POST ${QUEUE}/messages/{ref}/cancel`, query: "?state=delayed", ref: "delayedRef" },
  { request: `POST ${QUEUE}/messages/{ref}/retry`, ref: "delayedRef" },
  { request: `POST ${QUEUE}/messages/{ref}/redrive`, ref: "deadRef" },
  {
    request: `POST ${QUEUE}/family-redrive`,
    input: ({ name, deadRef: ref, deadTag: tag }) => ({ cursor: redriveCursorOf(name, ref, tag) }),
  },
  { request: `POST ${QUEUE}/messages/{ref}/rerun`, ref: "deadRef", input: () => ({}) },
  { request: `POST ${QUEUE}/cancels`, input: ({ delayedRef }) => ({ requests: [{ ref: delayedRef }] }) },
  { request: `POST ${QUEUE}/retries`, input: ({ delayedRef }) => ({ requests: [{ ref: delayedRef, tag: "delayed-0" }] }) },
  { request: `PUT ${QUEUE}/messages/{ref}/output`, ref: "leasedRef" },
  { request: `POST ${QUEUE}/messages/{ref}/output`, ref: "leasedRef", input: ({ receipt }) => ({ receipt, progress: [1] }) },
  {
    request: `POST ${QUEUE}/reports`,
    input: ({ receipt, leasedRef }) => ({ requests: [{ ref: leasedRef, receipt, seq: 0, progress: [1] }] }),
  },
  { request: `POST ${QUEUE}/messages/{ref}/steps`, input: ({ receipt }) => ({ receipt, from: 0, step: STEP }) },
  { request: `POST ${QUEUE}/steps`, input: ({ receipt, leasedRef }) => ({ requests: [{ ref: leasedRef, receipt, from: 0, step: STEP }] }) },
  { request: `POST ${QUEUE}/messages/{ref}/signals`, input: () => ({ name: "approval" }) },
  { request: `POST ${QUEUE}/messages/{ref}/timeouts`, input: () => ({ name: "approval" }), prepare: addWait },
  { request: `PUT ${QUEUE}/schedules/{schedule}`, input: () => ({ everyMs: 24 * HOUR_MS, body: "tick" }) },
  { request: `PATCH ${QUEUE}/schedules/{schedule}`, input: () => ({ everyMs: 48 * HOUR_MS }), prepare: addSchedule },
  { request: `POST ${QUEUE}/schedules/{schedule}/run`, prepare: addSchedule },
  { request: `DELETE ${QUEUE}/schedules/{schedule}`, prepare: addSchedule },
  { request: "CancelMessageMoveTask", input: ({ name }) => ({ TaskHandle: `${name}:task` }), prepare: addMoveTask },
  { request: "ChangeMessageVisibility", input: ({ receipt }) => ({ ReceiptHandle: receipt, VisibilityTimeout: 0 }) },
  {
    request: "ChangeMessageVisibilityBatch",
    input: ({ receipt }) => ({ Entries: [{ Id: "a", ReceiptHandle: receipt, VisibilityTimeout: 0 }] }),
  },
  { request: "DeleteMessage", input: ({ receipt }) => ({ ReceiptHandle: receipt }) },
  { request: "DeleteMessageBatch", input: ({ receipt }) => ({ Entries: [{ Id: "a", ReceiptHandle: receipt }] }) },
  { request: "DeleteQueue" },
  { request: "PurgeQueue" },
  { request: "ReceiveMessage" },
  { request: "SendMessage", input: () => ({ MessageBody: "late" }) },
  { request: "SendMessageBatch", input: () => ({ Entries: [{ Id: "a", MessageBody: "late" }] }) },
  { request: "SetQueueAttributes", input: () => ({ Attributes: { VisibilityTimeout: "5" } }) },
  { request: "StartMessageMoveTask", input: ({ name }) => ({ SourceArn: arnOf(name) }) },
  { request: "TagQueue", input: () => ({ Tags: { team: "b" } }) },
  { request: "UntagQueue", input: () => ({ TagKeys: ["team"] }), prepare: addTag },
];

/** They store nothing, except for `CreateQueue`, which waits for an owner only if the queue exists. */
const HARMLESS = /^(GET |Get|List|AddPermission$|RemovePermission$|CreateQueue$)|\/(locate|results|withheld|abandoned)$/;

async function createScene(core: NodeCore, name: string, { prepare }: Row): Promise<Scene> {
  const { queues } = core;
  const send = async (headers = [textHeader(JOB_HEADERS.output, "true")]): Promise<string> => {
    const sent = await queues.send(name, [{ ...record("job"), headers }]);
    return formatRef(refPrefixOf(name), { segmentId: 0, ...sent });
  };
  const receive = async (): Promise<string> => {
    const { messages } = await queues.receive(name, { max: 1, waitMs: 0, leaseMs: null }, NEVER);
    return messages[0]?.receipt ?? expect.unreachable("no job is ready");
  };
  await queues.create(name, { leaseMs: HOUR_MS });
  const deadRef = await send([]);
  await queues.settle(name, { reject: [{ receipt: await receive() }] });
  const leasedRef = await send();
  const receipt = await receive();
  await send([]);
  const delayedRef = await send(queues.messageHeaders(HOUR_MS, null));
  await prepare?.(core, name, { leasedRef, receipt });
  await queues.deadLetters(name, null, 1);
  const deadTag = retryTagOf(await queues.jobs(name).find(deadRef));
  return { name, receipt, deadRef, deadTag, leasedRef, delayedRef, builtByMs: Math.floor(core.metadata.databaseNowMs()) + 1000 };
}

async function stateOf({ queues, metadata }: NodeCore, { name, leasedRef }: Scene): Promise<string> {
  if (metadata.view.streamByName(queueStreamName(name)) === null) return "deleted";
  const { ready, leased, delayed, dead, pausedKeyCount, settings } = await queues.describe(name);
  const schedules = (await queues.schedules(name, "", 10)).map((schedule) => [schedule.name, schedule.timing]);
  const streams = metadata.view.listStreams(`/${name}/`, null, 10).map((entry) => entry.name);
  const jobs = queues.jobs(name);
  const { events } = JSON.parse(await jobs.readOutput(leasedRef, 0, 0, NEVER));
  const steps = await jobs.listSteps(leasedRef, 0);
  return JSON.stringify({ ready, leased, delayed, dead, pausedKeyCount, settings, schedules, streams, events, steps });
}

/** A node's SQS listener, and its Pico routes as the dashboard reaches them. */
class Listeners {
  /** The signal of each request, as the node sees it. */
  readonly signals = new Set<AbortSignal>();
  readonly #stopping = new AbortController();
  readonly #listeners;
  readonly adminUrl: string;
  readonly #sqs: RawSqsClient;

  constructor({ clock }: PayloadCluster, core: NodeCore) {
    const { topics, queues, router, holds } = core;
    const context = { ...testContext(core.streams, this.#stopping.signal, { router, clock }), topics, queues, holds };
    const read = context.bodies.read.bind(context.bodies);
    context.bodies.read = (exchange, ...rest) => {
      this.signals.add(exchange.request.signal);
      return read(exchange, ...rest);
    };
    const mount = new PicoMount({ policy: originPolicyOf(context), log: context.log, clock });
    mount.open(context);
    const admin = createHttpListener(
      { clock },
      (exchange) => {
        this.signals.add(exchange.request.signal);
        return mount.handle(exchange);
      },
      (error) => new Response(String(error), { status: 500 }),
    );
    const sqs = buildSqsListener(core, context, REQUEST_BYTES_DEFAULT, new SqsStats());
    this.#listeners = [admin, sqs];
    this.adminUrl = admin.listen({ hostname: "127.0.0.1", port: 0 }).address;
    this.#sqs = new RawSqsClient(sqs.listen({ hostname: "127.0.0.1", port: 0 }).address);
  }

  async send({ request, input, query = "", ref = "leasedRef" }: Row, scene: Scene, signal: AbortSignal): Promise<void> {
    const [method = "", pattern] = request.split(" ");
    if (pattern === undefined) {
      await this.#sqs.queue(scene.name).attempt(request, input?.(scene), signal);
      return;
    }
    const path = pattern.replace("{queue}", scene.name).replace("{ref}", scene[ref]).replace("{schedule}", "daily");
    const body = input === undefined ? null : JSON.stringify(input(scene));
    await fetch(`${this.adminUrl}/pico${path}${query}`, { method, body, signal });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stopping.abort();
    await Promise.all(this.#listeners.map((listener) => listener.stop(0)));
  }
}

/** Keeps the node's coordinators of queues from loading, until the returned function is called. */
function delayLoads({ streams }: NodeCore): () => void {
  const { promise: resumed, resolve: resume } = Promise.withResolvers<void>();
  const read = streams.read.bind(streams);
  streams.read = (request) => (request.name.startsWith(queueStreamName("")) ? resumed.then(() => read(request)) : read(request));
  return resume;
}

/** Sends each row's request to a queue of its own whose coordinator has died. Returns the requests that have changed their queues. */
async function requestsThatRun(rows: readonly Row[], wait: Wait, via: "successor" | "bystander", leaves: boolean): Promise<string[]> {
  await using cluster = new PayloadCluster();
  const { clock } = cluster;
  const nodes = { successor: await cluster.start(1), bystander: await cluster.start(2), victim: await cluster.start(3) };
  const cases = await settled(
    Promise.all(rows.map(async (row, at) => ({ row, scene: await createScene(nodes.victim.core, `q${at}`, row) }))),
  );
  const statesOn = (core: NodeCore): Promise<string[]> => Promise.all(cases.map(({ scene }) => stateOf(core, scene)));
  await clock.advance(500);
  const before = await settled(statesOn(nodes.victim.core));
  const resumes = wait === "load" ? [delayLoads(nodes.successor.core), delayLoads(nodes.bystander.core)] : [];
  nodes.victim.core.abandon();
  await clock.advance(wait === "load" ? FAILOVER_MS : OWNER_SILENCE_MS + 1500);
  const loads = wait === "load" ? cases.map(({ scene }) => nodes.successor.core.queues.info(scene.name)) : [];
  await clock.advance(500);

  await using listeners = new Listeners(cluster, nodes[via].core);
  const leaving = new AbortController();
  const responses = Promise.allSettled(cases.map(({ row, scene }) => listeners.send(row, scene, leaving.signal)));
  await eventually(() => listeners.signals.size === rows.length);
  await clock.advance(200);
  if (leaves) {
    leaving.abort();
    await eventually(() => [...listeners.signals].every((signal) => signal.aborted));
  }
  for (const resume of resumes) resume();
  await clock.advance(FAILOVER_MS);
  await cluster.during(Promise.all([responses, ...loads]));

  const after = await cluster.during(statesOn(nodes.successor.core));
  return rows.filter((_, at) => after[at] !== before[at]).map(({ request }) => request);
}

test("every route of queues and every SQS action that changes something has a row", () => {
  const routes = ROUTE_FAMILIES.flatMap((family) => family.routes).filter(({ path }) => path.startsWith("/_sys/queues"));
  const requests = [...routes.map(({ method, path }) => `${method} ${path}`), ...ACTIONS.keys()];
  expect(ROWS.map(({ request }) => request).sort()).toEqual(requests.filter((request) => !HARMLESS.test(request)).sort());
});

describe.each([
  ["a failover", "failover", "bystander"],
  ["this node to load the coordinator", "load", "successor"],
  ["another node to load the coordinator", "load", "bystander"],
] as const)("a request that waits for %s", (_, wait, via) => {
  const rows = ROWS.filter(({ waitsOnlyFor = wait }) => waitsOnlyFor === wait);

  test("runs if its client stays", async () => {
    expect(await requestsThatRun(rows, wait, via, false)).toEqual(rows.map(({ request }) => request));
  });

  test("does not run if its client leaves", async () => {
    expect(await requestsThatRun(rows, wait, via, true)).toEqual([]);
  });
});

test.each([
  ["a stream", {}],
  ["a topic", { "pico-partitions": "2" }],
])("a send to %s and a purge are held only until their clients leave", async (_, headers) => {
  await using cluster = new PayloadCluster();
  const victim = await cluster.start(2);
  await victim.create("/jobs", headers);
  // It starts later, so that it has none of the partitions.
  const survivor = await cluster.start(1);
  const atVictim = new QueueRequests(cluster, victim);
  await atVictim.call("PUT", "");
  await atVictim.call("POST", "/messages", { body: "kept" });
  await cluster.clock.advance(500);
  victim.core.abandon();

  const leaving = new AbortController();
  const post = (path: string, body: object): Promise<Response> =>
    fetch(`${survivor.url}/_sys/queues/jobs${path}`, { method: "POST", body: JSON.stringify(body), signal: leaving.signal });
  const responses = Promise.allSettled([post("/purge", {}), post("/messages", { body: "late" })]);
  await eventually(() => survivor.core.holds.count === 2);
  leaving.abort();
  await responses;
  await eventually(() => survivor.core.holds.count === 0);

  await cluster.clock.advance(FAILOVER_MS);
  expect(await cluster.during(new QueueRequests(cluster, survivor).receive())).toMatchObject([{ body: "kept" }]);
});

describe("a request whose client leaves after its first effect", () => {
  test("still gives a new queue its source", async () => {
    await using cluster = new PayloadCluster();
    const { core } = await cluster.start();
    const leaving = new AbortController();
    cluster.store.onCreate = () => leaving.abort();
    const created = await cluster.during(core.queues.forClient(leaving.signal).create("jobs", {}));
    expect([leaving.signal.aborted, created.isNew, created.hasCreatedSource]).toEqual([true, true, true]);
    expect(core.metadata.view.streamByName("/jobs")).not.toBeNull();
  });

  test("still deletes the queue after its source", async () => {
    await using cluster = new PayloadCluster();
    const { core } = await cluster.start();
    await cluster.during(core.queues.create("jobs", {}));
    const leaving = new AbortController();
    const changeStream = core.topics.changeStream.bind(core.topics);
    using _ = spyOn(core.topics, "changeStream").mockImplementation((...call) => changeStream(...call).finally(() => leaving.abort()));
    await cluster.during(core.queues.forClient(leaving.signal).delete("jobs"));
    expect([leaving.signal.aborted, await stateOf(core, "jobs")]).toEqual([true, "deleted"]);
  });

  test("still learns the result from another node", async () => {
    await using cluster = new PayloadCluster();
    const owner = await cluster.start(1);
    const other = await cluster.start(2);
    await settled(owner.core.queues.create("jobs", {}));
    await cluster.clock.advance(500);
    const leaving = new AbortController();
    cluster.store.onCreate = () => leaving.abort();
    const { settings } = await cluster.during(other.core.queues.forClient(leaving.signal).update("jobs", { attemptsMax: 9 }));
    expect([leaving.signal.aborted, settings.attemptsMax]).toEqual([true, 9]);
  });
});

test("a held append does not run if its client leaves while it is routed again", async () => {
  await using cluster = new PayloadCluster();
  const survivor = await cluster.start(1);
  const victim = await cluster.start(2);
  await victim.create("/a");
  victim.core.abandon();
  await cluster.clock.advance(OWNER_SILENCE_MS + 1500);

  await using listeners = new Listeners(cluster, survivor.core);
  const leaving = new AbortController();
  const response = Promise.allSettled([fetch(`${listeners.adminUrl}/pico/a`, { method: "POST", body: "late", signal: leaving.signal })]);
  await eventually(() => survivor.core.holds.count === 1);
  const routed = Promise.withResolvers<Route>();
  using route = spyOn(survivor.core.router, "route").mockImplementation(() => routed.promise);
  await cluster.clock.advance(FAILOVER_MS);
  expect(route).toHaveBeenCalledWith("/a", "pico");
  leaving.abort();
  await response;
  await eventually(() => [...listeners.signals].every((signal) => signal.aborted));
  routed.resolve({ kind: "here" });
  await cluster.clock.advance(1000);
  expect(await cluster.during(survivor.records("/a"))).toEqual([]);
});

test("an append to a topic does not follow a partition that has moved once its client has left", async () => {
  await using cluster = new PayloadCluster();
  const node = await cluster.start();
  await node.create("/jobs", { "pico-partitions": "2" });
  await cluster.during(node.core.queues.create("jobs", {}));
  const leaving = new AbortController();
  using _ = spyOn(node.core.topics.dispatcher, "send").mockImplementationOnce(async () => {
    leaving.abort();
    return [{ kind: "outdated" }];
  });
  const sending = node.core.queues.forClient(leaving.signal).send("jobs", [record("late")]);
  const [outcome] = await cluster.during(Promise.allSettled([sending]));
  expect(outcome).toMatchObject({ status: "rejected", reason: { message: "the client disconnected; try again" } });
  expect(await cluster.during(node.core.queues.describe("jobs"))).toMatchObject({ ready: 0 });
});
