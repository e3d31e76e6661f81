import { expect, test } from "bun:test";
import { PRODUCER_SLOTS_MIN } from "../../../../src/domain/limits.ts";
import { AMPLE_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { defaultDeadLetters } from "../../../../src/wire/queue-settings.ts";
import { codeOf } from "../../../support/code-of.ts";
import { settled } from "../../../support/manual-clock.ts";
import { record } from "../../../support/test-node.ts";
import { NodeGroup } from "../../ownership/node-group.ts";

const NEVER = new AbortController().signal;
/** The node gives no stream additional slots. */
const NO_ROOM = { budgets: { ...AMPLE_BUDGETS, producersBytesMax: 0 } };

/** Uses all of the stream's producer slots, and returns its tail. */
async function fillWithProducers({ cluster, streams }: NodeCore, name: string): Promise<number> {
  await settled(cluster.ensure(name));
  const appendAs = (id: string) => cluster.append(name, [record("x")], { id, epoch: 0 });
  await settled(Promise.all(Array.from({ length: PRODUCER_SLOTS_MIN }, (_, at) => appendAs(`one-off-${at}`))));
  expect(await codeOf(() => settled(appendAs("late")))).toBe("capacity_exceeded");
  return (await settled(streams.head(name))).nextOffset;
}

test("a schedule fires on a source whose producer slots are all in use", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1, NO_ROOM);
  const tail = await fillWithProducers(node, "/jobs");
  await settled(node.queues.create("jobs", { source: "/jobs" }));
  await settled(node.queues.putSchedule("jobs", { name: "tick", timing: { everyMs: 10_000 }, record: record("tick") }));
  await nodes.clock.advance(12_000);
  expect((await settled(node.queues.describe("jobs"))).stalled).toBeNull();
  expect((await settled(node.streams.head("/jobs"))).nextOffset).toBeGreaterThan(tail);
});

test("a dead letter is stored in a stream whose producer slots are all in use", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1, NO_ROOM);
  await settled(node.queues.create("jobs", { attemptsMax: 1 }));
  const tail = await fillWithProducers(node, defaultDeadLetters("/jobs"));
  await settled(node.cluster.append("/jobs", [record("poison")]));
  await settled(node.queues.receive("jobs", { max: 1, waitMs: 0, leaseMs: 1000 }, NEVER));
  await nodes.clock.advance(5000);
  expect((await settled(node.queues.describe("jobs"))).stalled).toBeNull();
  expect((await settled(node.streams.head(defaultDeadLetters("/jobs")))).nextOffset).toBe(tail + 1);
});
