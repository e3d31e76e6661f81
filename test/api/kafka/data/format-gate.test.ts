import { expect, test } from "bun:test";
import { FormatGate } from "../../../../src/api/kafka/data/format-gate.ts";
import { encodeBatch, encodeCommand, KAFKA_COMMAND_VERSION } from "../../../../src/metadata/commands/command-format.ts";
import type { CommandOf } from "../../../../src/metadata/commands/outcome.ts";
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
  commandVersion: KAFKA_COMMAND_VERSION - 1,
  replaces: null,
};

async function start() {
  const clock = new ManualClock();
  const backends = memoryBackends(clock);
  const { metadata } = await startMemoryCore(clock, backends);
  const registerOlderNode = async () => {
    const payload = encodeBatch([encodeCommand(OLDER_NODE)]);
    await settled(backends.sql.insertBatch({ rowId: "1".repeat(32), proposer: OLDER_NODE.node, batch: 0, payload, fences: [] }));
    await settled(metadata.catchUp());
    return metadata.view.registration(OLDER_NODE.node)?.state;
  };
  return { gate: new FormatGate(clock, metadata), registerOlderNode };
}

test("the gate stays closed while an older node is live", async () => {
  const { gate, registerOlderNode } = await start();
  expect(await registerOlderNode()).toBe("live");
  await expect(gate.whenOpen("/s")).rejects.toThrow("node 2 runs an older version");
});

test("an older node cannot register once the gate is open", async () => {
  const { gate, registerOlderNode } = await start();
  await settled(Promise.resolve(gate.whenOpen("/s")));
  expect(gate.whenOpen("/s")).toBeNull();
  expect(await registerOlderNode()).toBeUndefined();
});

test("the command matches its golden bytes", () => {
  expect(encodeCommand({ type: "enable_kafka" }).toHex()).toBe("09");
});
