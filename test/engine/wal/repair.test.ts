/** A WAL writer on a store that loses confirmed segments in a failover. */
import { expect, test } from "bun:test";
import { WalRepair } from "../../../src/engine/wal/repair.ts";
import { isTombstone } from "../../../src/engine/wal/segment-format.ts";
import type { WalReplicas } from "../../../src/engine/wal/wal-store.ts";
import { WalWriter } from "../../../src/engine/wal/writer.ts";
import { unavailable } from "../../../src/lib/errors.ts";
import { eventually } from "../../support/eventually.ts";
import { silentLog } from "../../support/silent-log.ts";
import { codeOf, instantClock, MemoryWal, OWNER, seededRandom, tombstoneBytes, turn } from "./wal-fixtures.ts";

class Stage {
  readonly store = new MemoryWal();
  readonly segments = this.store.of(OWNER);
  readonly writer: WalWriter;
  isLogReadable = true;
  listCount = 0;
  retryCount = 0;
  #connectionChanges = 0;

  constructor(isWalInMetadata = true) {
    const replicas: WalReplicas = {
      connectionChanges: () => this.#connectionChanges,
      listSegments: async (_, above) => {
        this.listCount += 1;
        return [...this.segments].filter(([number, bytes]) => number > above && !isTombstone(bytes)).map(([number]) => number);
      },
    };
    const catchUp = async (): Promise<void> => {
      if (!this.isLogReadable) throw unavailable("the metadata log has stopped");
    };
    const common = { store: this.store, registration: OWNER };
    this.writer = new WalWriter({
      ...common,
      clock: instantClock,
      random: seededRandom(1),
      repair: new WalRepair({ ...common, replicas, log: silentLog, catchUp, isWalInMetadata }),
      onRetry: () => this.retryCount++,
      onDurable: () => {},
      onFenced: () => {},
      onFailed: () => {},
    });
  }

  get numbers(): number[] {
    return [...this.segments.keys()].sort((left, right) => left - right);
  }

  async write(segmentCount = 1): Promise<void> {
    for (let written = 0; written < segmentCount; written++) {
      this.writer.append((out) => out.text("entry"));
      await this.writer.whenDurable(this.writer.seal());
    }
  }

  failOver(...lost: readonly number[]): void {
    for (const number of lost) this.segments.delete(number);
    this.#connectionChanges += 1;
  }
}

test("only lost segments that are not uploaded are written again, with the same bytes", async () => {
  const stage = new Stage();
  await stage.write(3);
  const third = stage.segments.get(3);
  stage.writer.setTrimPoint(2);
  stage.failOver(1, 2, 3);
  await stage.write(3);
  expect(stage.numbers).toEqual([3, 4, 5, 6]);
  expect(stage.segments.get(3)).toEqual(third);
  expect(stage.listCount).toBe(1);
});

test("a write that itself opens the new connection is acknowledged only after the repair", async () => {
  const stage = new Stage();
  await stage.write();
  stage.store.beforeCreate = (number) => (number === 2 ? stage.failOver(1) : undefined);
  await stage.write();
  expect(stage.numbers).toEqual([1, 2]);
});

test("a segment that the old primary confirms after the new one was checked is written again", async () => {
  const stage = new Stage();
  const confirmation = Promise.withResolvers<void>();
  stage.store.afterCreate = (number) => (number === 1 ? confirmation.promise : undefined);
  const first = stage.write();
  await eventually(() => stage.segments.has(1));
  stage.failOver(1);
  const second = stage.write();
  await eventually(() => stage.segments.has(2));
  await turn();
  confirmation.resolve();
  await Promise.all([first, second]);
  expect(stage.numbers).toEqual([1, 2]);
});

test("a tombstone in the place of a lost segment stops the writer", async () => {
  const stage = new Stage();
  await stage.write(3);
  stage.failOver(2, 3);
  stage.segments.set(2, tombstoneBytes(2));
  expect(await codeOf(stage.write())).toBe("fenced_node");
  expect(stage.numbers).toEqual([1, 2]);
});

test("nothing is written or acknowledged until the command log has been checked for a rollback", async () => {
  const stage = new Stage();
  await stage.write(2);
  stage.isLogReadable = false;
  stage.failOver(2);
  const written = stage.write();
  await eventually(() => stage.retryCount > 2);
  expect([stage.numbers, stage.writer.durableNumber]).toEqual([[1], 2]);
  stage.isLogReadable = true;
  await written;
  expect(stage.numbers).toEqual([1, 2, 3]);
});

test("an intact WAL in its own database does not wait for the command log", async () => {
  const stage = new Stage(false);
  await stage.write();
  stage.isLogReadable = false;
  stage.failOver();
  await stage.write();
  expect(stage.numbers).toEqual([1, 2]);
});
