import { expect, test } from "bun:test";
import { logMemoryLevels } from "../../../src/domain/memory/level-log.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { ManualMemory } from "../../support/manual-memory.ts";

test("a level that comes and goes is logged every ten minutes", async () => {
  const clock = new ManualClock();
  const memory = new ManualMemory();
  const lines = [];
  logMemoryLevels(clock, { info: () => lines.push("info"), warn: (_, { used }) => lines.push(used) }, memory);
  for (let minute = 0; minute < 15; minute++) {
    for (const level of ["short", "full", "ok"]) memory.measure(level);
    await clock.advance(60_000);
  }
  expect(lines).toEqual(["info", "182.0 MiB", "info", "182.0 MiB"]);
});
