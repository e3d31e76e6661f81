import { expect, test } from "bun:test";
import { objectKey } from "../../../src/metadata/state/entries.ts";
import { findMissingObjects } from "../../../src/node/consistency/missing-objects.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { create } from "../../services/ownership/node-group.ts";
import { coreSettings } from "../../support/core-settings.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { memoryBackends, startMemoryCore } from "../../support/memory-core.ts";
import { noted } from "../../support/noted-log.ts";

const { clusterId } = coreSettings();

/** Returns the key of a new data object. */
async function upload(node: NodeCore, name: string): Promise<string> {
  await create(node, name, ["a record"]);
  await settled(node.engine.uploadNow());
  return [...node.metadata.view.objects()].map((entry) => objectKey(clusterId, entry)).at(-1) ?? "";
}

test.each(["newest", "only"])(
  "the loss of the %s data object is accepted once, and a later loss is still found",
  async (which) => {
    const clock = new ManualClock();
    const backends = memoryBackends(clock);
    const { store } = backends;
    const first = await startMemoryCore(clock, backends);
    if (which === "newest") await upload(first, "/kept");
    const lostKey = await upload(first, "/lost");
    await settled(first.stop());
    await store.delete([lostKey]);

    const { log, lines } = noted();
    const accepting = { ...backends, log, settings: { ...coreSettings(), acceptsMissing: true } };
    await settled((await startMemoryCore(clock, accepting)).stop());
    expect(lines.filter(({ text }) => text.includes("--delete-orphans"))).toHaveLength(1);
    const later = await startMemoryCore(clock, backends);
    expect(later.isReady).toBe(true);

    const laterKey = await upload(later, "/later");
    await store.delete([laterKey]);
    expect(await settled(findMissingObjects({ metadata: later.metadata, store, clusterId }))).toEqual([laterKey]);
    later.abandon();
  },
  180_000,
);
