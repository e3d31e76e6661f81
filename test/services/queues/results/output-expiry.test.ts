/** What the model of queues leaves out about the expiry of outputs: several nodes, and streams that only look like an output. */
import { expect, test } from "bun:test";
import { isOutputOfQueue } from "../../../../src/services/queues/service/outputs/output-expiry.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { Family } from "../workflows/children/family.ts";

const DAY_MS = 86_400_000;
const TTL = { "pico-ttl": "86400" };

/** Lets a day and an hour pass on both clocks, as if the machine had slept. */
async function passDay(cluster) {
  cluster.clock.stall(DAY_MS + DAY_MS / 24);
  await cluster.clock.advance(5000);
}

const exists = (queue, name) => queue.node.core.cluster.exists(name);

test("the owner of an output asks the node that has the queue, and keeps the output while that is unreachable", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const refs = [await queue.post({ output: true }), await queue.post({ output: true, delayMs: 3 * DAY_MS })];
  const other = await cluster.start(2);
  const { streamId } = other.core.metadata.view.streamByName("queue jobs");
  const [ended, delayed] = refs.map((ref) => `/jobs/output/${streamId.toString(36)}${ref.slice(ref.indexOf("-"))}`);
  for (const name of [ended, delayed]) await other.create(name, { ...TTL, "content-type": "application/json" });
  await queue.ackAll();
  await cluster.clock.advance(1000);

  cluster.unreachable.add(1);
  await passDay(cluster);
  expect([exists(queue, ended), exists(queue, delayed)]).toEqual([true, true]);

  cluster.unreachable.delete(1);
  await cluster.clock.advance(65_000);
  expect([exists(queue, ended), exists(queue, delayed)]).toEqual([false, true]);
});

test("the output of an unfinished job expires once its queue has been deleted", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const stream = await queue.openOutput(await queue.post({ output: true }));
  await passDay(cluster);
  expect(exists(queue, stream)).toBe(true);

  expect((await queue.fetch("DELETE", "?keepSource=true")).status).toBe(204);
  expect(await queue.eventsOf(stream)).toMatchObject([{ type: "removed" }]);
  await passDay(cluster);
  expect(exists(queue, stream)).toBe(false);
});

test("the result of a redriven child stays until its dead parent is gone, even through a crash", async () => {
  await using family = await Family.create();
  const parent = await family.calling([{}, {}]);
  await family.finishChild("copied");
  await family.children.settle({ reject: [{ receipt: (await family.children.receiveOne()).receipt }] });
  await family.untilOpen(parent, 0);
  await family.parents.settle({ reject: [{ receipt: parent.receipt }] });
  await family.children.call("POST", `/messages/${parent.refs[1]}/retry`);
  await family.finishChild("redriven");
  const outputs = [await family.children.openOutput(parent.refs[0]), await family.children.openOutput(parent.refs[1])];
  await family.restart();
  await passDay(family.cluster);
  await passDay(family.cluster);
  expect(outputs.map((name) => exists(family.children, name))).toEqual([false, true]);

  await family.parents.call("DELETE", `/messages/${parent.ref}`);
  await family.untilCleaned();
  await passDay(family.cluster);
  expect(exists(family.children, outputs[1])).toBe(false);
});

test.each(["a plain send", "another parent's child"])(
  "a redriven job that was %s keeps its result for its duplicate's parent",
  async (kind) => {
    await using family = await Family.create();
    const first = kind === "a plain send" ? null : await family.calling([{ id: "shared" }]);
    const original = first?.refs[0] ?? (await family.children.post({ output: true, id: "shared" }));
    const parent = await family.calling([{ id: "shared" }]);
    await family.children.settle({ reject: [{ receipt: (await family.children.receiveOne()).receipt }] });
    await family.untilOpen(parent, 0);
    await family.parents.settle({ reject: [{ receipt: parent.receipt }] });
    await family.children.call("POST", `/messages/${original}/retry`);
    await family.finishChild("redriven");
    const output = await family.children.openOutput(original);
    if (first !== null) await family.parents.call("DELETE", `/messages/${first.ref}`);
    await family.untilCleaned(1);
    await family.restart();
    await passDay(family.cluster);
    await passDay(family.cluster);
    expect((await family.children.call("GET", `/messages/${parent.refs[0]}/output?waitMs=0`)).end).toEqual({
      type: "result",
      value: "redriven",
    });

    await family.parents.call("DELETE", `/messages/${parent.ref}`);
    await family.untilCleaned();
    await passDay(family.cluster);
    expect(exists(family.children, output)).toBe(false);
  },
);

test("only the output of an existing queue needs consent", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const { view } = queue.node.core.metadata;
  const prefix = `/output/${view.streamByName("queue jobs").streamId.toString(36)}`;
  const prefixOfSource = `/output/${view.streamByName("/jobs").streamId.toString(36)}`;
  const needsConsent = async (name, headers) => {
    await queue.node.create(name, headers);
    return isOutputOfQueue(view, view.streamByName(name));
  };
  expect(await needsConsent(`/jobs${prefix}-0-1-1790000000000`, TTL)).toBe(true);
  expect(await needsConsent(`/jobs${prefix}-2027-11-19`, TTL)).toBe(false);
  expect(await needsConsent(`/other${prefix}-0-1-1790000000000`, TTL)).toBe(false);
  expect(await needsConsent(`/jobs${prefixOfSource}-0-1-1790000000000`, TTL)).toBe(false);
});
