/** A job that waits for a signal goes on after an accident. Its queue is on node 1, and its steps are on node 2. */

import { expect, test } from "bun:test";
import { stepStreamName } from "../../../../../src/services/queues/definitions/step-stream-names.ts";
import { formatRef, refPrefixOf } from "../../../../../src/wire/jobs.ts";
import { record } from "../../../../support/test-node.ts";
import { Application } from "./application.ts";
import { REACTION_MS, REMEDY_STEPS } from "./damage.ts";
import { CLUSTER_ID, World } from "./world.ts";

const DAY_MS = 86_400_000;
const CHARGE = { type: "step", name: "charge", value: '{"id":7}', ms: null };
const APPROVAL = { type: "wait", name: "approval", value: null, ms: DAY_MS };
const RECORDS = [
  { type: "step", name: "charge", value: { id: 7 } },
  { type: "wait", name: "approval", ms: DAY_MS },
  { type: "signal", name: "approval", value: true },
];

class Order {
  constructor(
    readonly application,
    readonly ref,
  ) {}

  /** Returns once the job sleeps. */
  static async start(cluster) {
    const { world } = cluster;
    const [first, second] = [await cluster.start(1), await cluster.start(2)];
    await world.clock.advance(1000);
    await world.request(() => first.queues.create("s", { leaseMs: DAY_MS }));
    const origin = { segmentId: 0, ...(await world.request(() => first.queues.send("s", [record("order")]))) };
    // A stream belongs to the node that creates it.
    const stream = stepStreamName(first.metadata.view.streamByName("queue s").streamId, origin);
    await world.request(() => second.cluster.ensure(stream, "application/json"));
    await world.clock.advance(1000);

    const order = new Order(new Application(cluster), formatRef(refPrefixOf("s"), origin));
    const receipt = await order.receive();
    for (const [from, step] of [CHARGE, APPROVAL].entries()) await order.exchange({ receipt, from, step });
    await order.snooze(receipt);
    await world.finish(first.engine.uploadNow());
    await world.clock.advance(1500);
    expect([cluster.ownerOf("queue s") === first, cluster.ownerOf(stream) === second]).toEqual([true, true]);
    return order;
  }

  async receive() {
    return (await this.application.receive()).get("order");
  }

  exchange(request) {
    return this.application.at("queue s", ({ queues }) => queues.jobs("s").exchangeSteps(this.ref, request));
  }

  snooze(receipt) {
    return this.application.at("queue s", ({ queues }) => queues.settle("s", { snooze: [{ receipt, delayMs: DAY_MS }] }));
  }

  approve() {
    return this.application.at("queue s", ({ queues }) => queues.jobs("s").signal(this.ref, "approval", "true"));
  }

  async readSteps(receipt) {
    const { status, steps } = await this.exchange({ receipt, from: 0, step: null });
    expect(status).toBe("running");
    return steps.map((text) => JSON.parse(text));
  }
}

test("after a backup and a restore, a job has its steps, sleeps again and takes its signal", async () => {
  await using world = await World.create();
  const cluster = world.cluster("original");
  const { ref } = await Order.start(cluster);
  const order = new Order(new Application(await REMEDY_STEPS["a backup and a restore"](cluster)), ref);

  const receipt = await order.receive();
  expect(await order.readSteps(receipt)).toMatchObject(RECORDS.slice(0, 2));
  await order.snooze(receipt);
  expect(await order.receive()).toBeUndefined();
  expect(await order.approve()).toEqual({ accepted: true });
  expect(await order.readSteps(await order.receive())).toMatchObject(RECORDS);
});

test.each(["a backup and a restore", "--accept-missing"])("a job gets a signal whose wake its queue has lost, after %s", async (remedy) => {
  await using world = await World.create();
  const cluster = world.cluster("original");
  const before = await Order.start(cluster);
  const { durableNumber } = cluster.nodes.get(1).engine;
  expect(await before.approve()).toEqual({ accepted: true });
  // Heartbeats report how far each WAL is durable.
  await world.clock.advance(1500);

  cluster.nodes.get(1).abandon();
  const late = (await cluster.wal.keys(`${CLUSTER_ID}/wal/1/`)).filter((key) => Number(key.split("/").at(-1)) > durableNumber);
  expect(late).not.toBeEmpty();
  await cluster.wal.delete(late);
  await world.clock.advance(REACTION_MS);
  const order = new Order(new Application(await REMEDY_STEPS[remedy](cluster, { damage: "the WAL's tail" })), before.ref);

  const receipt = await order.receive();
  expect(receipt, "the receipt of the woken job").toBeDefined();
  expect(await order.readSteps(receipt)).toMatchObject(RECORDS);
});
