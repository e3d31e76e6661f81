import { expect, test } from "bun:test";
import { decodeFooter } from "../../../src/engine/objects/format.ts";
import { KIB } from "../../../src/lib/units.ts";
import { encodeBatch, encodeCommand } from "../../../src/metadata/commands/command-format.ts";
import { supports, versionOf } from "../../../src/metadata/commands/features.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { memoryBackends, startMemoryCore } from "../../support/memory-core.ts";
import { record } from "../../support/test-node.ts";

/** Uploads one compressible record. Returns the version of its object, and whether older nodes are now kept out. */
async function upload(bytes: number, { hasOlderNode = false } = {}) {
  const clock = new ManualClock();
  const backends = memoryBackends(clock);
  const { metadata, streams, engine } = await startMemoryCore(clock, backends);
  const create = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };
  await settled(streams.create({ ...create, name: "/s", records: [record("x".repeat(bytes))] }));
  if (hasOlderNode) {
    const node = { nodeId: 2, nodeEpoch: 1 };
    const wal = { kind: "object", description: "older" } as const;
    const commandVersion = versionOf("compression") - 1;
    const fields = { node, addresses: NO_ADDRESSES, wal, slots: 0, failoverTimeoutMs: 5000, commandVersion, replaces: null };
    const payload = encodeBatch([encodeCommand({ type: "register", ...fields })]);
    await settled(backends.sql.insertBatch({ rowId: "1".repeat(32), proposer: node, batch: 0, payload, fences: [] }));
    await settled(metadata.catchUp());
  }
  await settled(engine.uploadNow());
  const { objects } = await backends.store.list("c/data/", { after: null, limit: 1 });
  const stored = (await backends.store.read(objects[0]?.key ?? "")) ?? new Uint8Array();
  return { version: decodeFooter(stored, "object").footer.version, isGateOpen: supports(metadata.view, "compression") };
}

test("the first large upload enables compression, and is compressed", async () => {
  expect(await upload(100 * KIB)).toEqual({ version: 4, isGateOpen: true });
});

test("a small upload leaves the way back to an older version open", async () => {
  expect(await upload(KIB)).toEqual({ version: 1, isGateOpen: false });
});

test("nothing is compressed while an older node is live", async () => {
  expect(await upload(100 * KIB, { hasOlderNode: true })).toEqual({ version: 1, isGateOpen: false });
});
