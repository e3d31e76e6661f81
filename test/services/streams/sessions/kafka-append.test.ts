import { expect, test } from "bun:test";
import { TestNode } from "../../../support/test-node.ts";

test("a new stream accepts any sequence from a Kafka producer that it does not know, but only if the caller allows it", async () => {
  const node = await new TestNode().start(1);
  await node.create("/s");
  const stamp = { producerId: 7n, producerEpoch: 0, baseSequence: 11, recordCount: 1 };
  const append = async (ifUnknown: "accept" | "retry") => node.append("/s", "a", { kafka: { stamp, ifUnknown } });
  await expect(append("retry")).rejects.toMatchObject({ code: "unavailable" });
  expect(await append("accept")).toMatchObject({ kind: "appended", startOffset: 0 });
  expect(await append("retry")).toMatchObject({ kind: "duplicate", startOffset: 0 });
  node.kill();
});
