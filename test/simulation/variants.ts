/**
 * Tests the checkers: each broken variant must fail within 200 seeds. Run `bun test/simulation/variants.ts`, optionally with
 * variant names. The last line reports how many were caught (passed) and how many were not (failed).
 */

import { closeSuite } from "../support/test-report.ts";
import { runSimulation } from "./simulation.ts";
import { drawVariantOptions, findVariant, VARIANTS, type Variant } from "./variants/variants.ts";

const SEEDS_MAX = 200;

/** Returns the first seed that catches the variant, and its failure, or null if no seed does. */
async function catchVariant(variant: Variant): Promise<{ readonly seed: number; readonly failure: Error } | null> {
  const uninstall = variant.install();
  try {
    for (let seed = 1; seed <= SEEDS_MAX; seed++) {
      const { failure } = await runSimulation(drawVariantOptions(variant, String(seed)), variant.factory);
      if (failure !== null) return { seed, failure };
    }
    return null;
  } finally {
    uninstall();
  }
}

async function main(names: readonly string[]): Promise<number> {
  const variants = names.length === 0 ? VARIANTS : names.map(findVariant);
  let caught = 0;
  for (const variant of variants) {
    const found = await catchVariant(variant);
    if (found !== null) caught += 1;
    console.log(
      found === null
        ? `${variant.name}: NOT caught in ${SEEDS_MAX} seeds (${variant.fault})`
        : `${variant.name}: caught by seed ${found.seed}: ${found.failure.message}`,
    );
  }
  return closeSuite(caught, variants.length - caught);
}

if (import.meta.main) process.exitCode = await main(process.argv.slice(2));
