/** Everything that programs could rely on in the last release still exists. `record.ts` generates the golden files. */
import { beforeAll, expect, test } from "bun:test";
import { THIS_CHECKOUT } from "./checkout.ts";
import type { Surface } from "./surface/facts.ts";
import { AREAS, type Area, observeSurfaces, releasedSurfacePath } from "./surface/observe.ts";
import { REMOVED } from "./surface/removed.ts";

let current: Record<Area, Surface>;

beforeAll(async () => {
  current = await observeSurfaces(THIS_CHECKOUT);
}, 400_000);

test.each([...AREAS])("nothing that was released is missing, unless it was removed on purpose: %s", async (area) => {
  const released: Surface = await Bun.file(releasedSurfacePath(area)).json();
  const missing = Object.entries(released).flatMap(([subject, facts]) =>
    facts.filter((fact) => !current[area][subject]?.includes(fact)).map((fact) => `${subject} -> ${fact}`),
  );
  expect(Object.keys(released).length).toBeGreaterThan(10);
  expect(missing.sort()).toEqual((REMOVED[area] ?? []).toSorted());
});
