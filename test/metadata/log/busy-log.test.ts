/** Operations that must finish even while other nodes keep filling the log. */
import { expect, test } from "bun:test";
import { sleep } from "../../../src/lib/clock.ts";
import { SNAPSHOT_EVERY_COMMANDS } from "../../../src/metadata/log/snapshotter.ts";
import { A, B, LogFixture, type TestNode, watch } from "../log-fixture.ts";
import { registerCommand } from "../state-fixture.ts";

function proposeMany({ log }: TestNode, count: number): void {
  for (let at = 0; at < count; at++) log.propose({ type: "resize", nodeId: B.nodeId, slots: 1 + (at % 3) });
}

test("the lease holder can end after one snapshot even if another is always due", async () => {
  await using f = new LogFixture();
  const [holder, other] = [await f.node(A), await f.node(B)];
  expect(holder.log.isLeaseHeld).toBe(true);
  const write = holder.store.writeSnapshot.bind(holder.store);
  holder.store.writeSnapshot = (snapshot) => sleep(f.clock, 300).then(() => write(snapshot));
  const keepProposing = async () => {
    for (let step = 0; step < 10; step++) {
      proposeMany(other, SNAPSHOT_EVERY_COMMANDS / 2);
      await f.clock.advance(100);
    }
  };
  await keepProposing();
  expect(holder.log.snapshotStats.taken).toBeGreaterThan(1);
  const end = watch(holder.log.end(0));
  await keepProposing();
  expect(end.state).toBe("applied");
});

test("a used epoch is rejected even after its rows are truncated", async () => {
  await using f = new LogFixture();
  const other = await f.node(B);
  await (await f.node(A)).log.stop();
  proposeMany(other, 2 * SNAPSHOT_EVERY_COMMANDS);
  await f.clock.advance(13 * 60_000);
  expect(f.database.statements.readLog(0, 1).first).toBeGreaterThan(2);
  const again = await f.open();
  const outcome = watch(again.log.register(registerCommand(A, A.nodeEpoch), null));
  await f.clock.advance(1000);
  expect(outcome.state).toBe("epoch_conflict");
});
