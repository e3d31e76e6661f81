/** A new segment waits for the mirror only if a restore from the mirror could find its records in the WAL. */
import { expect, test } from "bun:test";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../../src/node/backends/incarnation-lock.ts";
import { NodeCore } from "../../../src/node/core/node-core.ts";
import { MemoryDatabase, MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import { codeOf } from "../../support/code-of.ts";
import { coreSettings } from "../../support/core-settings.ts";
import { FaultyStore, failure } from "../../support/faulty-store.ts";
import { advanceUntil, ManualClock, settled } from "../../support/manual-clock.ts";
import { startCore } from "../../support/memory-core.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";

test.each([
  ["in the database", true, null],
  ["elsewhere", false, "unavailable"],
])("an append to a new segment while the bucket is down, with the WAL %s", async (_, isWalInMetadata, code) => {
  const clock = new ManualClock();
  const store = new FaultyStore(clock);
  const core = await settled(
    NodeCore.open({
      clock,
      random: new SeededRandom(1),
      log: silentLog,
      sql: new MemorySqlStore(new MemoryDatabase(clock)),
      store,
      wal: new ObjectWal(new FaultyStore(clock), "c"),
      settings: coreSettings({ isMirrored: true, isWalInMetadata }),
      incarnationLock: EXCLUSIVE_INCARNATION_LOCK,
    }),
  );
  using _stop = { [Symbol.dispose]: () => core.abandon() };
  await startCore(clock, core);
  const shape = { minSegments: 1, maxSegments: 2 };
  await settled(core.topics.create({ name: "/jobs", contentType: "text/plain", retention: undefined, shape }));
  await settled(core.queues.create("jobs", { trim: false }));

  store.onCreate = () => {
    throw failure();
  };
  await settled(core.topics.reshape("/jobs", [0]));
  let isAnswered = false;
  const outcome = codeOf(() => core.queues.send("jobs", [{ key: null, headers: [], body: Buffer.from("job") }])).finally(() => {
    isAnswered = true;
  });
  await advanceUntil(clock, () => isAnswered);
  expect(await outcome).toBe(code);
});
