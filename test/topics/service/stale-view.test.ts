/** A node that cannot read the command log, as while it stops, must not deny a segment that another node has just created. */
import { expect, spyOn, test } from "bun:test";
import { EXCLUSIVE_INCARNATION_LOCK } from "../../../src/backends/incarnation-lock.ts";
import { NodeCore } from "../../../src/core/node-core.ts";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { unavailable } from "../../../src/lib/errors.ts";
import { MemoryDatabase, MemorySqlStore } from "../../metadata/memory-sql-store.ts";
import { coreSettings, NO_ADDRESSES } from "../../support/core-settings.ts";
import { CountingStore } from "../../support/counting-store.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { silentLog } from "../../support/silent-log.ts";

const OFFSET = { unit: "/orders?segment=1", position: 0, metadata: null, streamId: null };

test.each<[string, (core: NodeCore) => unknown]>([
  ["a split", (core) => core.topics.reshape("/orders", [1])],
  ["a request for a segment", (core) => core.topics.segment("/orders", 1)],
  ["a group's commit", (core) => core.groups.commit("workers", [OFFSET], null)],
])("%s is not found only if the view is current", async (_, request) => {
  const clock = new ManualClock();
  const store = new CountingStore(clock);
  const core = await settled(
    NodeCore.open({
      clock,
      random: new SeededRandom(1),
      log: silentLog,
      sql: new MemorySqlStore(new MemoryDatabase(clock)),
      store,
      wal: new ObjectWal(store, "c"),
      settings: coreSettings(),
      incarnationLock: EXCLUSIVE_INCARNATION_LOCK,
    }),
  );
  await settled(core.start(NO_ADDRESSES));
  const { metadata } = core;
  const shape = { minSegments: 1, maxSegments: 4 };
  await settled(core.topics.create({ name: "/orders", contentType: "text/plain", retention: undefined, shape }));
  const codeOf = () => settled(Promise.resolve(request(core)).catch((error) => error.code));
  expect(await codeOf()).toBe("not_found");

  const [own] = metadata.view.unendedRegistrations();
  spyOn(metadata.view, "unendedRegistrations").mockReturnValue([own, { ...own, name: { nodeId: 2, nodeEpoch: 1 } }] as never);
  spyOn(metadata, "catchUp").mockImplementation(() => Promise.reject(unavailable("the metadata log has stopped")));
  expect(await codeOf()).toBe("unavailable");
});
