/** When the segment worker runs a task again. */
import { expect, test } from "bun:test";
import type { Command } from "../../../../src/metadata/commands/command.ts";
import type { SegmentChanges } from "../../../../src/services/streams/service/segment-changes.ts";
import { DEFAULT_POLICY } from "../../../../src/services/topics/service/lifecycle.ts";
import { SegmentWorker } from "../../../../src/services/topics/service/segment-worker.ts";
import { DirectMetadata } from "../../../support/direct-metadata.ts";
import { ManualClock, quiet } from "../../../support/manual-clock.ts";
import { silentLog } from "../../../support/silent-log.ts";

const OWNER = { nodeId: 1, nodeEpoch: 1 };
/** Ends a retry loop that would otherwise block the test runner. */
const ATTEMPTS_MAX = 100;

/** Starts a worker whose only segment has a split request and belongs to a topic that is being deleted. */
async function startWorker(remove: () => Promise<void>) {
  const clock = new ManualClock();
  const metadata = new DirectMetadata(clock);
  const streamId = metadata.register(OWNER);
  const propose = async (command: Command) => expect((await metadata.propose(command).outcome).applied).toBe(true);
  const scaling = { ...DEFAULT_POLICY, minSegments: 1, maxSegments: 2 };
  const segments = [{ streamId, owner: OWNER }];
  await propose({ type: "create_topic", name: "/orders", contentType: "text/plain", retention: null, scaling, segments });
  await propose({ type: "request_reshape", streamIds: [streamId], reason: "load", isManual: true, deadlineMs: clock.nowMs() + 30_000 });
  await propose({ type: "mark_topic", topicId: streamId, mark: "delete" });
  const attempts = { count: 0 };
  const changes: Pick<SegmentChanges, "remove"> = { remove: () => (++attempts.count < ATTEMPTS_MAX ? remove() : new Promise(() => {})) };
  const cut = () => ({ at: 1, smallerShare: 0.5, hotKeyShare: null });
  const hotKeys = { refresh: () => {}, heatOf: () => null };
  const liveness = { takesStreams: () => true };
  const worker = new SegmentWorker({
    clock,
    log: silentLog,
    metadata,
    liveness,
    changes: changes as SegmentChanges,
    dispatcher: { send: async () => [] },
    cut,
    hotKeys,
    onFatal: () => {},
  });
  worker.loop.start();
  await quiet();
  return { clock, attempts, applyCommand: () => propose({ type: "resize", nodeId: 1, slots: 2 }) };
}

test("a task that cannot proceed waits for the next poll, even if its segment has other work pending", async () => {
  const { clock, attempts } = await startWorker(async () => {});
  expect(attempts.count).toBe(1);
  await clock.advance(1000);
  expect(attempts.count).toBe(2);
});

test("a task runs again immediately if a command was applied while it was in flight", async () => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const { attempts, applyCommand } = await startWorker(() => promise);
  await applyCommand();
  await quiet();
  expect(attempts.count).toBe(1);
  resolve();
  await quiet();
  expect(attempts.count).toBe(2);
});
