/** Runs the rows of the table of growth at small sizes, and checks their counts. `docs/internals/testing.md` says how to set a limit. */
import { expect, test } from "bun:test";
import { COUNT_NAMES, type Counts } from "../../bench/growth/row.ts";
import { ALL_ROWS } from "../../bench/growth/table.ts";
import { Trial } from "../../bench/growth/trial.ts";
import { PicoClient } from "../../src/client/index.ts";
import { CURRENT_PROGRAM } from "../support/pico-program.ts";

const TIMEOUT_MS = 600_000;
const PRODUCT = { program: CURRENT_PROGRAM, Client: PicoClient };

function expectWithin(limits: Partial<Counts>, work: Counts, idle?: Counts): void {
  for (const count of COUNT_NAMES) {
    const limit = limits[count];
    if (limit === undefined) continue;
    expect(work[count] - (idle?.[count] ?? 0), `${count} in ${JSON.stringify({ work, idle })}`).toBeLessThanOrEqual(limit);
  }
}

for (const row of ALL_ROWS) {
  const { name, unit, check } = row;
  if (check === undefined || check.offBecause !== undefined) continue;

  test(
    `${name}: the counts for each ${unit} are within their limits at size ${check.size}`,
    async () => {
      const cost = await Trial.run(PRODUCT, row, check);
      expectWithin(check.limits, cost.perUnit);
      if (check.limitsAboveIdle === undefined) return;

      const idle = await Trial.run(PRODUCT, row, { ...check, idleInsteadOf: cost });
      expectWithin(check.limitsAboveIdle, cost.perUnit, idle.perUnit);
    },
    TIMEOUT_MS,
  );
}
