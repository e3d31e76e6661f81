/** Requests for groups and subscriptions whose clients leave during the load. `abandoned-requests.ci.test.ts` has those for queues. */
import { describe, expect, spyOn, test } from "bun:test";
import { createDurableStreamsListener } from "../../../src/api/http/durable-streams/listener.ts";
import { createPicoListener } from "../../../src/api/http/pico/listener.ts";
import { GroupCall } from "../../../src/api/kafka/groups/group-call.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { CoordinatorHost } from "../../../src/services/coordination/coordinator-host.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { eventually } from "../../support/eventually.ts";
import { quiet, settled } from "../../support/manual-clock.ts";
import { testContext } from "../../support/test-listener.ts";
import { create, entryOf, NodeGroup } from "../ownership/node-group.ts";

const SUBSCRIPTION = "/app/__ds/subscriptions/s";
const commitOf = (position: number) => [{ unit: "/app/a", position, metadata: null, streamId: null }];

/** Sends one request through a listener of its own. With `beforeLeaving`, the connection is closed once that has resolved. */
async function send(node: NodeCore, request: string, body?: object, beforeLeaving?: () => Promise<void>): Promise<void> {
  const [method, path] = request.split(" ");
  const { groups, subscriptions, router } = node;
  const context = { ...testContext(node.streams, new AbortController().signal, { router }), groups, subscriptions };
  const listener = path.includes("__ds") ? createDurableStreamsListener(context) : createPicoListener(context);
  const { address } = listener.listen({ hostname: "127.0.0.1", port: 0 });
  const response = fetch(address + path, { method, body: JSON.stringify(body) }).catch(() => null);
  if (beforeLeaving === undefined) expect((await response)?.ok).toBe(true);
  else await beforeLeaving();
  await listener.stop(0);
  await response;
}

/** Restarts a node that has a group and a subscription. Their loads wait until `resume` is called. */
async function startWithSlowLoads(nodes: NodeGroup) {
  const first = await nodes.start(1);
  await create(first, "/app/a", ["1", "2"]);
  await settled(first.groups.commit("g", commitOf(1), null));
  await send(first, `PUT ${SUBSCRIPTION}`, { type: "pull-wake", streams: ["a"], wake_stream: "wake" });
  const before = await stateOf(first);
  first.abandon();
  const node = await nodes.open(1);
  const { promise: resumed, resolve: resume } = Promise.withResolvers<void>();
  const read = node.streams.read.bind(node.streams);
  node.streams.read = (request) => resumed.then(() => read(request));
  await settled(node.start(NO_ADDRESSES));
  await nodes.clock.advance(3000);
  return { node, before, resume };
}

async function stateOf({ groups, subscriptions }: NodeCore) {
  await quiet();
  const offsets = await settled(groups.offsets("g", []));
  const { links } = await settled(subscriptions.describe({ root: "/app", id: "s" }));
  return { position: offsets.get("/app/a")?.position, linkCount: links.length };
}

describe.each([
  ["PUT /_groups/g/offsets", { offsets: { "/app/a": { position: 0 } } }],
  ["DELETE /_groups/g", undefined],
  [`POST ${SUBSCRIPTION}/streams`, { streams: ["b"] }],
  [`DELETE ${SUBSCRIPTION}/streams/a`, undefined],
])("%s that waits for a load", (request, body) => {
  test("runs only if its client stays", async () => {
    using nodes = new NodeGroup();
    const { node, before, resume } = await startWithSlowLoads(nodes);
    using finds = spyOn(CoordinatorHost.prototype, "find");
    await send(node, request, body, () => eventually(() => finds.mock.calls.length > 0));
    resume();
    expect(await stateOf(node)).toEqual(before);

    await send(node, request, body);
    expect(await stateOf(node)).not.toEqual(before);
  });
});

test("a Kafka commit that moves back and whose connection has closed is dropped after a load, but runs if it need not wait", async () => {
  using nodes = new NodeGroup();
  const { node, resume } = await startWithSlowLoads(nodes);
  const connection = new AbortController();
  const { groups } = new GroupCall({ groups: node.groups }, { grant: null, signal: connection.signal });
  const late = groups.commit("g", commitOf(0), null);
  connection.abort();
  resume();
  await expect(late).rejects.toMatchObject({ code: "unavailable" });
  expect(await stateOf(node)).toMatchObject({ position: 1 });
  await settled(groups.commit("g", commitOf(0), null));
  expect(await stateOf(node)).toMatchObject({ position: 0 });
});

test.each(["Kafka", "HTTP"])("a last commit over %s that moves forward is stored, although its client has not waited", async (protocol) => {
  using nodes = new NodeGroup();
  const { node, resume } = await startWithSlowLoads(nodes);
  const groups = node.groups.forClient(AbortSignal.abort());
  const changes = { offsets: [[entryOf(node, "/app/a").streamId, 2, null]], deletedOffsets: [] } as const;
  const claim = { memberId: "", instanceId: null, generation: -1 };
  const last = protocol === "Kafka" ? groups.classic.commit("g", changes, claim) : groups.commit("g", commitOf(2), null);
  resume();
  await settled(last);
  expect(await stateOf(node)).toMatchObject({ position: 2 });
});

test("a link is dropped if its client leaves after the load, while the tails are read", async () => {
  using nodes = new NodeGroup();
  const { node, before, resume } = await startWithSlowLoads(nodes);
  resume();
  await stateOf(node);
  const connection = new AbortController();
  const late = node.subscriptions.addStreams({ root: "/app", id: "s" }, ["/app/b"], connection.signal);
  connection.abort();
  await expect(settled(late)).rejects.toMatchObject({ code: "unavailable" });
  expect(await stateOf(node)).toEqual(before);
});
