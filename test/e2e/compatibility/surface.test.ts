/** Everything that programs could rely on in the released version still exists. `record.ts` generates the golden files. */
import { beforeAll, expect, test } from "bun:test";
import { THIS_CHECKOUT } from "./checkout.ts";
import type { Surface } from "./surface/facts.ts";
import { AREAS, type Area, goldenPath, observeSurfaces } from "./surface/observe.ts";

let current: Record<Area, Surface>;

beforeAll(async () => {
  current = await observeSurfaces(THIS_CHECKOUT);
}, 400_000);

test.each([...AREAS])("nothing that was released is missing: %s", async (area) => {
  const released: Surface = await Bun.file(goldenPath(area)).json();
  const missing = Object.entries(released).flatMap(([subject, facts]) =>
    facts.filter((fact) => !current[area][subject]?.includes(fact)).map((fact) => `${subject} -> ${fact}`),
  );
  expect(Object.keys(released).length).toBeGreaterThan(10);
  expect(missing).toEqual([]);
});
