import { expect, test } from "bun:test";
import { TestNode } from "../../support/test-node.ts";

test("a node that may have been fenced does not report a gap to a Kafka producer that it does not know", async () => {
  const gate = { isOpen: true, whenOpen: () => Promise.resolve() };
  const node = await new TestNode({ gate }).start(1);
  await node.create("/s");
  const stamp = { producerId: 7n, producerEpoch: 0, baseSequence: 11, recordCount: 1 };
  const append = async () => node.append("/s", "a", { kafka: { stamp, ifUnknown: "reject" } });
  await expect(append()).rejects.toMatchObject({ code: "sequence_gap" });
  gate.isOpen = false;
  await expect(append()).rejects.toMatchObject({ code: "unavailable" });
  node.kill();
});
