import { expect, test } from "bun:test";
import { FlagValues } from "../../../src/cli/framework/flag-values.ts";
import { withProgress } from "../../../src/cli/server/copy-command.ts";
import { MIB } from "../../../src/lib/units.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { FakeProcess } from "../fake-process.ts";

/** Copies one MiB a second, and returns the progress that was shown. */
async function progressOf(seconds: number, isErrorsTerminal: boolean): Promise<string[]> {
  const clock = new ManualClock();
  const self = Object.assign(new FakeProcess({ isErrorsTerminal }), { clock });
  await withProgress({ self, values: new FlagValues(new Map(), {}) }, "c", async ({ onProgress }) => {
    for (let second = 0; second <= seconds; second++) {
      onProgress({ step: "copying", doneBytes: second * MIB, totalBytes: seconds * MIB });
      await clock.advance(1000);
    }
  });
  return self.errorText.match(/(?<=copying objects: )[\w. ]+/g) ?? [];
}

test("a terminal shows the progress of every copy", async () => {
  expect(await progressOf(1, true)).toEqual(["0 bytes of 1.0 MiB", "1.0 MiB of 1.0 MiB"]);
});

test("without a terminal, a long copy logs its progress every ten seconds, and a short one is silent", async () => {
  expect(await progressOf(25, false)).toEqual(["10.0 MiB of 25.0 MiB", "20.0 MiB of 25.0 MiB"]);
  expect(await progressOf(5, false)).toEqual([]);
});
