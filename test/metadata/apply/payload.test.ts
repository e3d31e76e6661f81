import { expect, test } from "bun:test";
import type { Command } from "../../../src/metadata/commands/command.ts";
import { periodAt } from "../../../src/metadata/state/payload-scope.ts";
import { HOUR_MS, PayloadCluster } from "../../services/payloads/payload-cluster.ts";

test("a period closes only after its window, and a scope is forgotten only after its stream", async () => {
  await using cluster = new PayloadCluster();
  const node = await cluster.start();
  const { metadata } = node.core;
  const outcomeOf = async (command: Command): Promise<string> => {
    const outcome = await metadata.propose(command).outcome;
    return outcome.applied ? "applied" : outcome.code;
  };
  await node.create("/s");
  const scopeId = metadata.view.streamByName("/s")?.streamId ?? 0;
  const period = periodAt(cluster.clock.nowMs());
  const belowPeriod = period + 1;
  expect(await outcomeOf({ type: "note_payloads", scopeId: scopeId + 1, period })).toBe("unknown_stream");
  expect(await outcomeOf({ type: "close_payloads", scopeId, belowPeriod })).toBe("unknown_stream");
  expect(await outcomeOf({ type: "note_payloads", scopeId, period })).toBe("applied");
  expect(await outcomeOf({ type: "close_payloads", scopeId, belowPeriod })).toBe("not_due");
  expect(await outcomeOf({ type: "mark_payloads_swept", scopeId, belowPeriod })).toBe("not_due");
  expect(await outcomeOf({ type: "forget_payloads", scopeId })).toBe("not_due");
  cluster.clock.stepWall(2 * HOUR_MS);
  expect(await outcomeOf({ type: "close_payloads", scopeId, belowPeriod })).toBe("applied");
  expect(await outcomeOf({ type: "close_payloads", scopeId, belowPeriod: 0 })).toBe("applied");
  expect(await outcomeOf({ type: "mark_payloads_swept", scopeId, belowPeriod })).toBe("applied");
  expect(metadata.view.payloadScope(scopeId)).toEqual({ scopeId, lastPeriod: period, closedBelow: belowPeriod, sweptBelow: belowPeriod });
  expect(await outcomeOf({ type: "delete_stream", streamId: scopeId })).toBe("applied");
  expect(metadata.view.payloadScope(scopeId)).not.toBeNull();
  expect(await outcomeOf({ type: "forget_payloads", scopeId })).toBe("applied");
  expect([...metadata.view.payloadScopes()]).toEqual([]);
});
