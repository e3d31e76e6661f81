import { describe, expect, test } from "bun:test";
import { KIB } from "../../../src/lib/units.ts";
import { countsOf, evenShape, feed, LOADS } from "./model-loads.ts";
import { StoreModel } from "./store-model.ts";

const HOUR_MS = 3_600_000;
/** The most rewrites per byte, for the loads that gain from a wide merge. No other load may be rewritten more than by 0.4.0. */
const REWRITES_MAX: Partial<Record<string, number>> = {
  "300 partitions": 1,
  "1,000 partitions": 1,
  "3,000 partitions": 2,
  "1,000 busy and 10,000 quiet streams": 1,
  "1,000 partitions, uploads in 13 objects": 1,
} satisfies Partial<Record<keyof typeof LOADS, number>>;
/** A head, a tail state and the records, for each upload that may wait beyond the seven that always could. */
const WAITING_GETS_MAX = 3 * (63 - 7);

describe("merging modelled objects, beside the planner of 0.4.0", () => {
  for (const [name, load] of Object.entries(LOADS)) {
    test(name, () => {
      const released = countsOf(load, "released");
      const current = countsOf(load, "current");
      const rewritesMax = REWRITES_MAX[name];
      expect(current.rewritesPerByte).toBeLessThanOrEqual(rewritesMax ?? released.rewritesPerByte);
      if (rewritesMax !== undefined) expect(released.rewritesPerByte).toBeGreaterThan(rewritesMax + 0.7);
      for (const count of ["usdPerMonth", "objects", "entriesPeak"] as const) {
        expect(current[count]).toBeLessThanOrEqual(1.1 * released[count]);
      }
      expect(current.atRest.getsPerStream).toBeLessThanOrEqual(1.1 * released.atRest.getsPerStream);
      expect(current.atRest.getsPerMib).toBeLessThanOrEqual(1.1 * released.atRest.getsPerMib);
      expect(current.loaded.getsPerMib).toBeLessThanOrEqual(1.1 * released.loaded.getsPerMib);
      const waitingGets = rewritesMax === undefined ? 0 : WAITING_GETS_MAX;
      expect(current.loaded.getsPerStream).toBeLessThanOrEqual(released.loaded.getsPerStream + waitingGets);
    });
  }

  test("three uploads in 13 objects each start no merge", () => {
    const load = { ...LOADS["1,000 partitions, uploads in 13 objects"], uploadCount: 3 };
    expect(countsOf(load, "released").rewritesPerByte).toBeGreaterThanOrEqual(1);
    expect(countsOf(load, "current")).toMatchObject({ rewritesPerByte: 0, gets: 0, objects: 39 });
  });

  test("over three years of a trickle, the view holds a few dozen objects", () => {
    const shapes = { "the same streams": () => evenShape(3, KIB), "new streams": (upload: number) => evenShape(3, KIB, 1 + 3 * upload) };
    for (const shape of Object.values(shapes)) {
      const model = new StoreModel("current");
      feed(model, { uploadCount: 3 * 365 * 6, pauseMs: () => 4 * HOUR_MS, shape });
      expect(model.entriesPeak).toBeLessThan(64);
    }
  });

  test("an upgrade rewrites nothing that 0.4.0 has merged", () => {
    for (const name of ["1,000 partitions", "3,000 partitions", "1,000 partitions, uploads in 13 objects"] as const) {
      const model = new StoreModel("released");
      feed(model, { ...LOADS[name], uploadCount: 64 + 16 });
      model.run(HOUR_MS);
      const { rewrittenBytes } = model;
      model.planner = "current";
      model.run(HOUR_MS);
      expect(model.rewrittenBytes).toBe(rewrittenBytes);
    }
  });
});
