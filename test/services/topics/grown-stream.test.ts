/** A plain stream gets a hidden name when it becomes partition 0, so its session must end. */
import { expect, test } from "bun:test";
import { codeOf } from "../../support/code-of.ts";
import { ManualClock, quiet, settled } from "../../support/manual-clock.ts";
import { TestNode } from "../../support/test-node.ts";

const PARTITION = "partition 0 of /orders";

test("a retention trim that is applied together with the growth leaves no session under the stream's old name", async () => {
  const node = await settled(new TestNode({ clock: new ManualClock() }).start(1));
  const retention = { ms: null, bytes: 1 };
  const { streamId } = (await settled(node.create("/orders", { retention }))).info;
  await settled(node.append("/orders", "a"));
  await settled(node.append("/orders", "b"));
  node.metadata.hold();
  const grown = node.streams.segments.grow("/orders", [{ streamId: node.ids.take(), owner: { nodeId: 1, nodeEpoch: 1 } }]);
  await quiet();
  node.metadata.propose({ type: "trim_for_retention", streamId, startOffset: 1, retention, olderThanMs: null });
  node.metadata.release();
  expect(await settled(grown)).toMatchObject({ applied: true });

  await settled(node.append(PARTITION, "c"));
  expect(await codeOf(() => settled(node.append("/orders", "d")))).toBe("not_found");
  expect(await settled(node.bodies(PARTITION))).toEqual(["b", "c"]);
});
