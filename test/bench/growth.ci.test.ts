/** Runs the rows of the table of growth at small sizes, and checks their counts. `docs/internals/testing.md` says how to set a limit. */
import { expect, test } from "bun:test";
import { COUNT_NAMES } from "../../bench/growth/row.ts";
import { ALL_ROWS } from "../../bench/growth/table.ts";
import { Trial } from "../../bench/growth/trial.ts";
import { PicoClient } from "../../src/client/index.ts";
import { CURRENT_PROGRAM } from "../support/pico-program.ts";

const TIMEOUT_MS = 600_000;

for (const row of ALL_ROWS) {
  const { name, unit, check } = row;
  if (check === undefined || check.offBecause !== undefined) continue;

  test(
    `${name}: the counts for each ${unit} are within their limits at size ${check.size}`,
    async () => {
      const { perUnit } = await Trial.run({ program: CURRENT_PROGRAM, Client: PicoClient }, row, check);

      for (const count of COUNT_NAMES) {
        const limit = check.limits[count];
        if (limit !== undefined) expect(perUnit[count], `${count} in ${JSON.stringify(perUnit)}`).toBeLessThanOrEqual(limit);
      }
    },
    TIMEOUT_MS,
  );
}
