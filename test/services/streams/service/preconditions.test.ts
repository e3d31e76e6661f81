import { describe, expect, test } from "bun:test";
import { PicoError } from "../../../../src/lib/errors.ts";
import type { Precondition, StreamService } from "../../../../src/services/streams/stream-service.ts";
import { codeOf } from "../../../support/code-of.ts";
import { gate } from "../../../support/gated-wal.ts";
import { quiet } from "../../../support/manual-clock.ts";
import { record, TestNode } from "../../../support/test-node.ts";

const APPEND = { name: "/a", records: [record("new")], close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };

interface Operation {
  readonly verb: string;
  readonly run: (streams: StreamService, precondition: Precondition) => Promise<unknown>;
  /** The stream's records after the operation; null if it is deleted. */
  readonly result: readonly string[] | null;
}

const OPERATIONS: readonly Operation[] = [
  { verb: "append", run: (streams, precondition) => streams.append({ ...APPEND, precondition }), result: ["0", "new"] },
  { verb: "trim", run: (streams, precondition) => streams.trim("/a", 1n, precondition), result: [] },
  { verb: "delete", run: (streams, precondition) => streams.delete("/a", precondition), result: null },
];

function tailIs(expected: number): Precondition {
  return ({ nextOffset }) => {
    if (nextOffset !== expected) throw new PicoError("match_failed", `the tail is ${nextOffset}`);
  };
}

async function startNode() {
  const { wal, gated } = gate();
  const node = await new TestNode({ wal }).start(1);
  await node.create("/a", { records: [record("0")] });
  return { node, wal: gated(), streams: node.streams };
}

describe.each(OPERATIONS)("$verb with a precondition", ({ run, result }) => {
  test("takes effect if the precondition holds", async () => {
    const { node, streams } = await startNode();
    await run(streams, tailIs(1));
    expect(node.metadata.view.streamByName("/a") === null ? null : await node.bodies("/a")).toEqual(result === null ? null : [...result]);
  });

  test("sees a pending append, changes nothing, and is rejected only once that append is durable", async () => {
    const { node, wal, streams } = await startNode();
    await streams.head("/a");
    wal.hold();
    const pending = node.append("/a", "1");
    const rejection = codeOf(() => run(streams, tailIs(1)));
    expect(await Promise.race([rejection, quiet().then(() => "waiting")])).toBe("waiting");
    wal.release();
    await pending;
    expect(await rejection).toBe("match_failed");
    expect(await node.bodies("/a")).toEqual(["0", "1"]);
  });
});

test("a producer's duplicate and a closed stream are reported before an append's precondition", async () => {
  const { streams } = await startNode();
  const request = { ...APPEND, close: true, producer: { producerId: "p", producerEpoch: 0n, seq: 0n }, precondition: tailIs(1) };
  await streams.append(request);
  expect(await streams.append(request)).toMatchObject({ kind: "duplicate" });
  expect(await codeOf(() => streams.append({ ...request, producer: null }))).toBe("closed");
});
