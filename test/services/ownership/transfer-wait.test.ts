import { expect, test } from "bun:test";
import { TransferWait } from "../../../src/services/ownership/transfer-wait.ts";
import { nodeName, PLAIN } from "../../metadata/state-fixture.ts";
import { DirectMetadata } from "../../support/direct-metadata.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";

test("a wait ends when its stream becomes the first partition of a topic", async () => {
  const clock = new ManualClock();
  const metadata = new DirectMetadata(clock);
  const owner = nodeName(1);
  const streamId = metadata.register(owner);
  await metadata.propose({ type: "create_stream", streamId, name: "/orders", settings: PLAIN, isClosed: false, fork: null }).outcome;
  const waiting = new TransferWait(metadata, clock).changed(streamId, 10_000);
  const growth = metadata.propose({ type: "grow_topic", topicId: streamId, fromCount: 1, added: [{ streamId: streamId + 1, owner }] });
  expect((await growth.outcome).applied).toBe(true);
  expect(await settled(waiting)).toBeUndefined();
});
