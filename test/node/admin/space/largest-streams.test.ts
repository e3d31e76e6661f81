import { expect, spyOn, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { MemoryObjectStore } from "../../../../src/io/storage/memory-object-store.ts";
import { KIB } from "../../../../src/lib/units.ts";
import { objectKey } from "../../../../src/metadata/state/entries.ts";
import { LargestStreams } from "../../../../src/node/admin/space/largest-streams.ts";
import { SURVEY_MS_MAX } from "../../../../src/node/admin/space/survey.ts";
import { append, create } from "../../../services/ownership/node-group.ts";
import { coreSettings } from "../../../support/core-settings.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { memoryBackends, startMemoryCore } from "../../../support/memory-core.ts";
import { silentLog } from "../../../support/silent-log.ts";

const TEST_MS = 60_000;
const { clusterId } = coreSettings();

/** Text that compresses by a quarter at most. */
function noise(kib: number): string {
  return randomBytes(kib * KIB * 0.75).toString("base64");
}

async function start() {
  const clock = new ManualClock();
  const backends = memoryBackends(clock);
  const node = await startMemoryCore(clock, backends);
  const deps = { clock, log: silentLog, clusterId, node, store: backends.store, fileStore: new MemoryObjectStore(clock, "file") };
  const list = (limit = 3) => new LargestStreams().list(deps, { limit, includes: () => true });
  const names = async () => (await list()).items.map(({ name }) => name);
  return { ...deps, list, names, [Symbol.dispose]: () => node.abandon() };
}

test(
  "finds the large streams among many small ones, before and after an upload, without a read for each",
  async () => {
    using stage = await start();
    const { node, store, names } = stage;
    for (let at = 0; at < 300; at++) {
      await create(node, `/small/${at}`, [noise(1)]);
      if (at === 100) await create(node, "/one-record", [noise(900)]);
      if (at === 200) await create(node, "/shared", [noise(200), noise(200), noise(200)]);
    }
    await create(node, "/dedicated");
    for (let at = 0; at < 10; at++) await append(node, "/dedicated", noise(400));
    expect(await names()).toEqual(["/dedicated", "/one-record", "/shared"]);
    await settled(node.engine.uploadNow());
    const reads = spyOn(store, "read");
    expect(await names()).toEqual(["/dedicated", "/one-record", "/shared"]);
    expect(reads.mock.calls.length).toBeLessThan(40);
    const storedBytes = node.metadata.view.objectStats().levels.reduce((sum, { bytes }) => sum + bytes, 0);
    expect((await stage.list()).totalBytes / storedBytes).toBeCloseTo(1, 1);
    await settled(node.streams.trim("/dedicated", 9n));
    expect(await names()).toEqual(["/one-record", "/shared", "/dedicated"]);
  },
  TEST_MS,
);

test("a missing object makes the list incomplete, but the other streams are counted", async () => {
  using stage = await start();
  await create(stage.node, "/lost", [noise(8)]);
  await settled(stage.node.engine.uploadNow());
  await stage.store.delete([...stage.node.metadata.view.sharedObjects()].map((object) => objectKey(clusterId, object)));
  await create(stage.node, "/kept", [noise(4)]);
  await settled(stage.node.engine.uploadNow());
  expect(await stage.list(1)).toMatchObject({ items: [{ name: "/kept" }], complete: false });
});

test(
  "a store that hangs does not keep back what is known",
  async () => {
    using stage = await start();
    await create(stage.node, "/kept", [noise(4)]);
    spyOn(stage.fileStore, "list").mockReturnValue(new Promise(() => {}));
    const listed = stage.list();
    await stage.clock.advance(SURVEY_MS_MAX);
    expect(await listed).toMatchObject({ items: [{ name: "/kept" }], complete: false });
  },
  TEST_MS,
);
