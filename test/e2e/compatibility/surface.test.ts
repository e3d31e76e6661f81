/** Everything that programs could rely on in any release still exists. `record.ts` generates the golden files. */
import { beforeAll, expect, test } from "bun:test";
import { THIS_CHECKOUT } from "./checkout.ts";
import { RELEASES } from "./release.ts";
import type { Surface } from "./surface/facts.ts";
import { AREAS, type Area, observeSurfaces, releasedSurface } from "./surface/observe.ts";

let current: Record<Area, Surface>;

beforeAll(async () => {
  current = await observeSurfaces(THIS_CHECKOUT);
}, 400_000);

test.each([...AREAS])("nothing that was released is missing: %s", async (area) => {
  const missing: string[] = [];
  let subjectCount = 0;
  for (const release of RELEASES) {
    for (const [subject, facts] of Object.entries(await releasedSurface(release, area))) {
      const lost = facts.filter((fact) => !current[area][subject]?.includes(fact));
      missing.push(...lost.map((fact) => `since ${release.name}: ${subject} -> ${fact}`));
      subjectCount += 1;
    }
  }
  expect(subjectCount).toBeGreaterThan(10);
  expect(missing).toEqual([]);
});
