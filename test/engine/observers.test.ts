import { describe, expect, test } from "bun:test";
import { TailFold } from "../../src/engine/records/tail-fold.ts";
import { emptyTailState } from "../../src/engine/records/tail-state-format.ts";
import { MemoryObjectStore } from "../../src/io/storage/memory-object-store.ts";
import { PicoError } from "../../src/lib/errors.ts";
import { createLogger } from "../../src/lib/telemetry/log.ts";
import { codeOf } from "../support/code-of.ts";
import { gate } from "../support/gated-wal.ts";
import { ManualClock, settled } from "../support/manual-clock.ts";
import { record, TestNode } from "../support/test-node.ts";

/** Fails the first `failures` creates of data objects. */
class FailingStore extends MemoryObjectStore {
  failures = 0;
  override create(key: string, bytes: Uint8Array): Promise<"created" | "exists"> {
    if (!key.includes("/wal/") && this.failures-- > 0) throw new PicoError("storage_failed", "503");
    return super.create(key, bytes);
  }
}

function throwingLog(clock: ManualClock) {
  let calls = 0;
  const write = () => {
    calls += 1;
    throw new Error("the log's destination is gone");
  };
  return { log: createLogger({ level: "trace", format: "json", destination: { write }, clock }), calls: () => calls };
}

/** Appends to an unknown stream with a completion that throws. */
function appendThrowing(node: TestNode): void {
  const append = { records: [record("x")], timestampMs: 1, producer: null, streamSeq: null, closes: false };
  node.engine.append(node.engine.openLog(999_999, emptyTailState()), new TailFold(emptyTailState()), append, () => {
    throw new Error("an observer");
  });
}

describe("callbacks that throw", () => {
  test("acks arrive in order and uploads continue if a completion and the logger throw and the clock steps back", async () => {
    const clock = new ManualClock();
    const store = new FailingStore(clock);
    const { log, calls } = throwingLog(clock);
    const node = await settled(new TestNode({ clock, store, log }).start(1));
    await settled(node.create("/a"));
    const acknowledged: string[] = [];
    const append = (body: string) => node.append("/a", body).then(() => acknowledged.push(body));
    const appends = [append("0"), append("1")];
    appendThrowing(node);
    node.clockOffsetMs = -3_600_000;
    appends.push(append("2"));
    await settled(Promise.all(appends));
    expect(acknowledged).toEqual(["0", "1", "2"]);
    const before = calls();
    expect(before).toBeGreaterThan(0);

    store.failures = 6;
    const upload = node.engine.uploadNow();
    await clock.advance(60_000);
    await settled(upload);
    expect(calls()).toBeGreaterThan(before);
    expect(await settled(node.bodies("/a"))).toEqual(["0", "1", "2"]);
    expect(node.fatal).toEqual([]);
  });

  test("later appends still time out on a stalled WAL if the first completion throws", async () => {
    const clock = new ManualClock();
    const { wal, gated } = gate();
    const { log } = throwingLog(clock);
    const node = await settled(new TestNode({ clock, wal, log }).start(1));
    await settled(node.create("/a"));
    gated().failure = new PicoError("storage_failed", "503");
    appendThrowing(node);
    const stalled = codeOf(() => node.append("/a", "0"));
    await clock.advance(15_000);
    expect(await settled(stalled)).toBe("durability");
    gated().failure = null;
    await clock.advance(2_000);
    expect(await settled(node.append("/a", "1"))).toMatchObject({ startOffset: 1 });
    expect(node.fatal).toEqual([]);
  });
});
