import { describe, expect, spyOn, test } from "bun:test";
import { PROPOSAL_WAIT_MS } from "../../../src/domain/limits.ts";
import { encodeBatch, encodeCommand } from "../../../src/metadata/commands/command-format.ts";
import { COMMAND_VERSION, type Feature, labelOf, supports, versionOf } from "../../../src/metadata/commands/features.ts";
import type { CommandOf } from "../../../src/metadata/commands/outcome.ts";
import { enableFeature } from "../../../src/metadata/log/enable-feature.ts";
import type { Proposal } from "../../../src/metadata/log/metadata.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { memoryBackends, startMemoryCore } from "../../support/memory-core.ts";

const FEATURE: Feature = { since: COMMAND_VERSION, label: "the newest setting" };
const OLDER_NODE: Omit<CommandOf<"register">, "commandVersion"> = {
  type: "register",
  node: { nodeId: 2, nodeEpoch: 1 },
  addresses: NO_ADDRESSES,
  wal: { kind: "object", description: "older" },
  slots: 1,
  failoverTimeoutMs: 5000,
  replaces: null,
};

async function start() {
  const clock = new ManualClock();
  const backends = memoryBackends(clock);
  const { metadata } = await startMemoryCore(clock, backends);
  const registerOlderNode = async () => {
    const payload = encodeBatch([encodeCommand({ ...OLDER_NODE, commandVersion: versionOf(FEATURE) - 1 })]);
    await settled(backends.sql.insertBatch({ rowId: "1".repeat(32), proposer: OLDER_NODE.node, batch: 0, payload, fences: [] }));
    await settled(metadata.catchUp());
    return metadata.view.registration(OLDER_NODE.node)?.state;
  };
  return { clock, metadata, registerOlderNode };
}

describe("a new feature", () => {
  test("stays off while an older node is live", async () => {
    const { metadata, registerOlderNode } = await start();
    expect(await registerOlderNode()).toBe("live");
    await expect(enableFeature(metadata, FEATURE)).rejects.toThrow(`${labelOf(FEATURE)} cannot be used yet: node 2 runs an older version`);
    expect(supports(metadata.view, FEATURE)).toBe(false);
  });

  test("is enabled by one command for all callers, which keeps older nodes out", async () => {
    const { metadata, registerOlderNode } = await start();
    const propose = spyOn(metadata, "propose");
    await settled(Promise.all([enableFeature(metadata, FEATURE), enableFeature(metadata, FEATURE)]));
    expect(propose).toHaveBeenCalledTimes(1);
    expect(enableFeature(metadata, FEATURE)).toBeNull();
    expect(await registerOlderNode()).toBeUndefined();
  });
});

test("a caller with a clock does not wait out a database outage", async () => {
  const { clock, metadata } = await start();
  const propose = (): Proposal => ({ outcome: new Promise(() => {}), isSent: true, withdraw: () => false });
  const failure = enableFeature({ view: metadata.view, propose }, FEATURE, clock)?.catch((error: unknown) => error);
  await clock.advance(PROPOSAL_WAIT_MS);
  expect(await failure).toMatchObject({ code: "unavailable" });
});
