import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FsWalDirectory } from "../../../src/io/storage/file/fs-wal-directory.ts";
import { NODE_ID_LOCK_RETRY_MS, NodeIdLock } from "../../../src/node/backends/node-id-lock.ts";
import { codeOf } from "../../support/code-of.ts";
import { eventually } from "../../support/eventually.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { silentLog } from "../../support/silent-log.ts";

describe("the node id lock", () => {
  let directory: string;
  const clock = new ManualClock();
  const take = (isOptional: boolean) =>
    NodeIdLock.take({ directory: new FsWalDirectory(join(directory, "1")), clock, log: silentLog, isOptional });

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "pico-id-lock-"));
  });

  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  test("rejects a second process if the lock is required", async () => {
    const first = await take(false);
    expect(first.isHeld).toBe(true);
    expect(await codeOf(() => take(false))).toBe("locked");
    await first.close();
    const second = await take(false);
    expect(second.isHeld).toBe(true);
    await second.close();
  });

  test("a process that started without the lock acquires it once it is free, and excludes a third", async () => {
    const first = await take(true);
    const second = await take(true);
    expect(second.isHeld).toBe(false);
    await clock.advance(5 * NODE_ID_LOCK_RETRY_MS);
    expect(second.isHeld).toBe(false);
    await first.close();
    await untilHeld(second);
    expect(await codeOf(() => take(false))).toBe("locked");
    await second.close();
    expect(clock.timerCount).toBe(0);
  });

  test("proves the death only of incarnations that held it", async () => {
    const first = await take(true);
    await first.recordEpoch(100);
    const second = await take(true);
    await second.recordEpoch(200);
    // The first process exits, and a third acquires the lock before the second does.
    await first.close();
    const third = await take(true);
    expect([third.isHeld, third.provesDeathOf(100), third.provesDeathOf(200)]).toEqual([true, true, false]);
    await third.close();
    await untilHeld(second);
    await second.close();
    const fourth = await take(true);
    expect([fourth.provesDeathOf(100), fourth.provesDeathOf(200)]).toEqual([false, true]);
    await fourth.close();
  });

  /** Locking is real file system I/O, which the manual clock does not wait for. */
  async function untilHeld(lock: NodeIdLock): Promise<void> {
    await eventually("the lock is held", async () => {
      await clock.advance(NODE_ID_LOCK_RETRY_MS);
      return lock.isHeld;
    });
  }
});
