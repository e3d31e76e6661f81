/** If a WAL is lost and abandoned, acknowledged records that were never uploaded are lost with it. Later appends must not be. */
import { describe, expect, spyOn, test } from "bun:test";
import type { RegistrationName } from "../../../../src/domain/identity/registration.ts";
import { listAll } from "../../../../src/io/storage/object-store.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { CommittedReads } from "../../../../src/services/streams/service/committed-reads.ts";
import { SESSION_IDLE_MS } from "../../../../src/services/streams/sessions/session-table.ts";
import { codeOf } from "../../../support/code-of.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { bodiesOf, TestNode, type TestNodeOptions } from "../../../support/test-node.ts";

const SELF: RegistrationName = { nodeId: 1, nodeEpoch: 1 };

/** Restarts the node after deleting all but the first `kept` WAL segments that are not uploaded. */
async function restartWithout(node: TestNode, kept: number): Promise<TestNode> {
  node.kill();
  const position = node.metadata.view.registration(SELF)?.committedNumber ?? 0;
  const keys = await Array.fromAsync(listAll(node.store, "c/wal/1/1/"), ({ key }) => key);
  const lost = keys.filter((key) => Number(key.split("/").at(-1)) > position + kept);
  expect(lost.length).toBeGreaterThan(0);
  await node.store.delete(lost);
  return node.successor().start(2);
}

async function startNode(options: TestNodeOptions = {}): Promise<TestNode> {
  const node = await new TestNode({ settings: { logCacheBytes: MIB }, ...options }).start(1);
  await node.create("/a");
  for (const body of ["a0", "a1"]) await node.append("/a", body);
  await node.engine.uploadNow();
  for (const body of ["a2", "a3", "a4"]) await node.append("/a", body);
  return node;
}

describe.each([0, 1])("after a WAL is lost except for %i segments", (kept) => {
  test("a stream trimmed past the remaining records continues at its trim point and keeps later appends", async () => {
    const node = await startNode();
    await node.streams.trim("/a", 5n);
    const next = await restartWithout(node, kept);
    expect(await next.append("/a", "b5")).toMatchObject({ startOffset: 5, nextOffset: 6 });
    expect(await next.bodies("/a")).toEqual(["b5"]);
    await next.engine.uploadNow();
    const last = await next.restart();
    expect(await last.bodies("/a")).toEqual(["b5"]);
    expect(await last.append("/a", "b6")).toMatchObject({ startOffset: 6 });
  });

  test("a fork never sees records that are later appended to its source", async () => {
    const node = await startNode();
    await node.create("/fork", { contentType: null, fork: { sourceName: "/a", offset: 4, subOffset: 0 } });
    const next = await restartWithout(node, kept);
    expect(await next.append("/a", "b4")).toMatchObject({ startOffset: 4 });
    expect(await next.bodies("/a", 4)).toEqual(["b4"]);
    expect(await codeOf(() => next.bodies("/fork", 3))).toBe("corrupt");
    expect(await next.append("/fork", "f4")).toMatchObject({ startOffset: 4 });
    expect(await next.bodies("/fork", 4)).toEqual(["f4"]);
    await next.engine.uploadNow();
    const last = await next.restart();
    expect(await last.bodies("/a", 4)).toEqual(["b4"]);
    expect(await codeOf(() => last.bodies("/fork", 3))).toBe("corrupt");
    // Both streams can still be read up to the first lost record.
    const left = ["a0", "a1", "a2"].slice(0, 2 + kept);
    const before = { from: "start", recordsMax: left.length, bytesMax: 1000 } as const;
    expect(bodiesOf(await last.streams.read({ name: "/a", ...before }))).toEqual(left);
    expect(bodiesOf(await new CommittedReads(last.metadata, last.engine).read({ name: "/fork", ...before }))).toEqual(left);
  });

  test("a stream whose tail was raised to a fork's offset accepts appends after the fork is deleted", async () => {
    const clock = new ManualClock();
    const node = await settled(startNode({ clock }));
    await settled(node.create("/fork", { contentType: null, fork: { sourceName: "/a", offset: 4, subOffset: 0 } }));
    const next = await settled(restartWithout(node, kept));
    await settled(next.engine.uploadNow());
    expect(await settled(next.streams.head("/a"))).toMatchObject({ nextOffset: 4 });
    // The stream's log, which has skipped to the fork's offset, must outlive the session.
    spyOn(next.engine, "sweepCache").mockReturnValue();
    await clock.advance(SESSION_IDLE_MS * 3);
    expect(next.streams.sessionCount).toBe(0);
    await settled(next.streams.delete("/fork"));
    expect(await settled(next.append("/a", "b4"))).toMatchObject({ startOffset: kept === 0 ? 2 : 4 });
    expect(next.fatal).toEqual([]);
  });
});
