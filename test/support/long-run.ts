/**
 * For a file of the second tier with costly variants of a test, which only the long tier runs. That tier runs each file that imports this
 * one again, with `PICO_TEST_LONG=1`. Another test must cover the same feature in the second tier.
 */
import { test } from "bun:test";

export const IS_LONG_RUN = process.env.PICO_TEST_LONG === "1";

/** Like `test`, but declares nothing outside a long run. A skipped test would look like a missing program. */
export function longTest(name: string, run: () => Promise<void>, timeoutMs?: number): void {
  if (IS_LONG_RUN) test(name, run, timeoutMs);
}

/** Returns the variants in a long run, and otherwise none. */
export function inLongRun<Variant>(...variants: readonly Variant[]): readonly Variant[] {
  return IS_LONG_RUN ? variants : [];
}
