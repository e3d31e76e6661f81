import { expect, test } from "bun:test";
import { decodeFooter } from "../../../src/engine/objects/format.ts";
import { KIB } from "../../../src/lib/units.ts";
import { versionOf } from "../../../src/metadata/commands/features.ts";
import { FLOOR_VERSION } from "../../../src/metadata/commands/floor.ts";
import type { MetadataState } from "../../../src/metadata/tables/state.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { memoryBackends, startMemoryCore } from "../../support/memory-core.ts";
import { record } from "../../support/test-node.ts";

/** Uploads one compressible record. Returns the version of its object, and that of the log afterwards. */
async function upload(commandVersion: number) {
  const clock = new ManualClock();
  const backends = memoryBackends(clock);
  const { metadata, streams, engine } = await startMemoryCore(clock, backends);
  const create = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };
  await settled(streams.create({ ...create, name: "/s", records: [record("x".repeat(100 * KIB))] }));
  (metadata.view as MetadataState).putCounters({ commandVersion });
  await settled(engine.uploadNow());
  const { objects } = await backends.store.list("c/data/", { after: null, limit: 1 });
  const stored = (await backends.store.read(objects[0]?.key ?? "")) ?? new Uint8Array();
  return { version: decodeFooter(stored, "object").footer.version, commandVersion: metadata.view.commandVersion };
}

test("an upload is compressed", async () => {
  expect(await upload(FLOOR_VERSION)).toEqual({ version: 4, commandVersion: FLOOR_VERSION });
});

test("an upload for the log of an old release, as in a backup, keeps that release's format and does not raise the log", async () => {
  const commandVersion = versionOf("compression") - 1;
  expect(await upload(commandVersion)).toEqual({ version: 1, commandVersion });
});
