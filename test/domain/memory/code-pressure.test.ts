import { expect, test } from "bun:test";
import { type CompiledCode, discardCodeUnderPressure } from "../../../src/domain/memory/code-pressure.ts";
import { MIB } from "../../../src/lib/units.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { ManualMemory } from "../../support/manual-memory.ts";

function watched(limitMib: number) {
  const clock = new ManualClock();
  const memory = new ManualMemory(limitMib * MIB);
  const seen = { discardCount: 0, policy: "normal" };
  const code: CompiledCode = {
    discard() {
      seen.discardCount += 1;
    },
    setPolicy(policy) {
      seen.policy = policy;
    },
  };
  discardCodeUnderPressure(clock, code, memory);
  return { clock, memory, seen };
}

test("a full node discards its compiled code, and compiles sparingly until it is ok", () => {
  const { memory, seen } = watched(256);
  memory.measure("short");
  expect(seen).toEqual({ discardCount: 0, policy: "normal" });
  memory.measure("full");
  memory.measure("short");
  expect(seen).toEqual({ discardCount: 1, policy: "sparing" });
  memory.measure("ok");
  expect(seen).toEqual({ discardCount: 1, policy: "normal" });
});

test.each([
  [190, 2],
  [220, 12],
])("a node that stays at %d of 256 MiB discards its code %d times a minute", async (usedMib, discardCount) => {
  const { clock, memory, seen } = watched(256);
  for (let second = 0; second < 60; second++) {
    memory.measure("full", usedMib * MIB);
    await clock.advance(1000);
  }
  expect(seen.discardCount).toBe(discardCount);
});

test("a node with ample memory keeps its code", () => {
  const { memory, seen } = watched(2048);
  memory.measure("full");
  expect(seen).toEqual({ discardCount: 0, policy: "normal" });
});
