import { expect, test } from "bun:test";
import { Partitions } from "../../../../src/api/kafka/partitions.ts";
import { encodeBatch, encodeCommand } from "../../../../src/metadata/commands/command-format.ts";
import { versionOf } from "../../../../src/metadata/commands/features.ts";
import type { CommandOf } from "../../../../src/metadata/commands/outcome.ts";
import { CompressionGate } from "../../../../src/metadata/log/compression-gate.ts";
import { OPEN_GATE } from "../../../../src/services/streams/ownership-gate.ts";
import { NO_ADDRESSES } from "../../../support/core-settings.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { memoryBackends, startMemoryCore } from "../../../support/memory-core.ts";

const OLDER_NODE: CommandOf<"register"> = {
  type: "register",
  node: { nodeId: 2, nodeEpoch: 1 },
  addresses: NO_ADDRESSES,
  wal: { kind: "object", description: "older" },
  slots: 1,
  failoverTimeoutMs: 5000,
  commandVersion: versionOf("kafka") - 1,
  replaces: null,
};

async function start(commandVersion = OLDER_NODE.commandVersion) {
  const clock = new ManualClock();
  const backends = memoryBackends(clock);
  const { metadata, router } = await startMemoryCore(clock, backends);
  const registerOlderNode = async () => {
    const payload = encodeBatch([encodeCommand({ ...OLDER_NODE, commandVersion })]);
    await settled(backends.sql.insertBatch({ rowId: "1".repeat(32), proposer: OLDER_NODE.node, batch: 0, payload, fences: [] }));
    await settled(metadata.catchUp());
    return metadata.view.registration(OLDER_NODE.node)?.state;
  };
  return {
    partitions: new Partitions({ clock, metadata, router, gate: OPEN_GATE }),
    compression: new CompressionGate(metadata),
    registerOlderNode,
  };
}

test("Kafka's formats are not enabled while an older node is live", async () => {
  const { partitions, registerOlderNode } = await start();
  expect(await registerOlderNode()).toBe("live");
  await expect(partitions.enableFormats("/s")).rejects.toThrow("node 2 runs an older version");
});

test("an older node cannot register once Kafka's formats are enabled", async () => {
  const { partitions, registerOlderNode } = await start();
  await settled(Promise.resolve(partitions.enableFormats("/s")));
  expect(partitions.enableFormats("/s")).toBeNull();
  expect(await registerOlderNode()).toBeUndefined();
});

test("compression stays off while a node that cannot read it is live", async () => {
  const { compression, registerOlderNode } = await start(versionOf("compression") - 1);
  expect(await registerOlderNode()).toBe("live");
  expect(compression.open()).toBeNull();
  expect(compression.isOpen).toBe(false);
});

test("a node that cannot read compressed records cannot register once they are enabled", async () => {
  const { compression, registerOlderNode } = await start(versionOf("compression") - 1);
  expect(compression.isOpen).toBe(false);
  await settled(Promise.resolve(compression.open()));
  expect(compression.isOpen).toBe(true);
  expect(await registerOlderNode()).toBeUndefined();
});
