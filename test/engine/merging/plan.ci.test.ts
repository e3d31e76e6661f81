import { describe, expect, test } from "bun:test";
import { OFFSET_MAX } from "../../../src/domain/limits.ts";
import { depthOf, type MergeLimits, type MergePlan, planMerge } from "../../../src/engine/merging/plan.ts";
import type { ObjectSummary, RecordPosition } from "../../../src/metadata/commands/command.ts";
import type { ObjectEntry } from "../../../src/metadata/state/entries.ts";
import { comparePositions } from "../../../src/metadata/tables/object-index.ts";
import { RandomRecords } from "../records/record-fixtures.ts";

const LIMITS: MergeLimits = { depthMax: 8, inputsMax: 64, inputBytesMax: 1000, smallBytes: 0, levelMax: 20, dedicatedBytesMin: 1000 };

function entryOf(objectId: number, summary: Partial<ObjectSummary>, liveIndex = objectId): ObjectEntry {
  return {
    objectId,
    random: "0",
    state: "live",
    preparedBy: { nodeId: 1, nodeEpoch: 1 },
    preparedUntilMs: 0,
    summary: { objectId, level: 0, sizeBytes: 10, streamCount: 1, recordCount: 1, first: at(1), last: at(9), ...summary },
    liveIndex,
    destroyedIndex: null,
    destroyedAtMs: null,
  };
}

function at(streamId: number, offset = 0): RecordPosition {
  return { streamId, offset };
}

function many(count: number, summary: (at: number) => Partial<ObjectSummary>): ObjectEntry[] {
  return Array.from({ length: count }, (_, i) => entryOf(i + 1, summary(i)));
}

function idsOf(plan: MergePlan | null): number[] {
  return plan === null ? [] : plan.inputs.map(({ objectId }) => objectId);
}

describe("planning level 0", () => {
  test("seven objects are left alone, eight are merged into level 1", () => {
    expect(
      planMerge(
        many(7, () => ({})),
        LIMITS,
      ),
    ).toBeNull();
    const plan = planMerge(
      many(8, () => ({})),
      LIMITS,
    );
    expect(plan).toMatchObject({ outputLevel: 1, reason: "level_0" });
    expect(idsOf(plan)).toEqual([1, 2, 3, 4, 5, 6, 7, 8]);
  });

  test("takes the oldest commits first, whatever their ids, up to the count and byte limits but at least two", () => {
    const objects = Array.from({ length: 100 }, (_, i) => entryOf(i + 1, {}, 1000 - i));
    expect(idsOf(planMerge(objects, LIMITS))).toEqual(Array.from({ length: 64 }, (_, i) => 100 - i));
    expect(idsOf(planMerge(objects, { ...LIMITS, inputBytesMax: 35 }))).toEqual([100, 99, 98]);
    expect(idsOf(planMerge(objects, { ...LIMITS, inputBytesMax: 1 }))).toEqual([100, 99]);
  });

  test("ignores objects that are prepared, destroyed or unusable", () => {
    const objects = many(10, () => ({})).map((entry, i): ObjectEntry => {
      if (i === 0) return { ...entry, state: "prepared", summary: null };
      return i === 1 ? { ...entry, state: "destroyed" } : entry;
    });
    expect(idsOf(planMerge(objects, LIMITS))).toEqual([3, 4, 5, 6, 7, 8, 9, 10]);
    const known = { isUnusable: ({ objectId }: ObjectEntry) => objectId === 5, isDense: () => false, isRecent: () => false };
    expect(planMerge(objects, LIMITS, known)).toBeNull();
  });
});

describe("planning uploads by overlap", () => {
  /** Uploads that each span streams 0 to 129 in 13 objects. */
  function cutUploads(count: number): ObjectEntry[] {
    return Array.from({ length: count * 13 }, (_, i) =>
      entryOf(i + 1, { sizeBytes: 1, first: at((i % 13) * 10), last: at((i % 13) * 10 + 9) }, Math.floor(i / 13)),
    );
  }

  test("the objects of one upload count once, even if they are small, and are merged together", () => {
    for (const limits of [LIMITS, { ...LIMITS, smallBytes: 50 }]) {
      expect(planMerge(cutUploads(1), limits)).toBeNull();
      expect(planMerge(cutUploads(7), limits)).toBeNull();
      expect(planMerge(cutUploads(8), limits)?.inputs).toEqual(cutUploads(8));
    }
  });

  test("uploads that do not overlap are merged only if they are small", () => {
    const disjoint = many(20, (i) => ({ first: at(i), last: at(i, 9) }));
    expect(planMerge(disjoint, LIMITS)).toBeNull();
    expect(planMerge(disjoint, { ...LIMITS, smallBytes: 50 })?.inputs).toEqual(disjoint);
  });

  test("a merge of overlapping uploads leaves the large ones beside them alone", () => {
    const objects = many(28, (i) => (i < 20 ? { first: at(100 + i), last: at(100 + i, 9) } : {}));
    expect(idsOf(planMerge(objects, LIMITS))).toEqual([21, 22, 23, 24, 25, 26, 27, 28]);
  });
});

describe("planning a flood over many streams", () => {
  const limits = { ...LIMITS, inputBytesMax: 1_000_000 };
  const flood = { isUnusable: () => false, isDense: () => false, isRecent: () => true };
  const uploads = (count: number, streamCount = 1000) => many(count, () => ({ sizeBytes: 10_000, streamCount }));

  test("waits for 64 uploads, and merges them into level 2", () => {
    expect(planMerge(uploads(63), limits, flood)).toBeNull();
    expect(planMerge(uploads(70), limits, flood)).toEqual({ inputs: uploads(64), outputLevel: 2, reason: "level_0" });
  });

  test("merges eight at a time once fewer than eight are recent", () => {
    const recentFrom = (firstId: number) => ({ ...flood, isRecent: ({ objectId }: ObjectEntry) => objectId >= firstId });
    expect(planMerge(uploads(30), limits, recentFrom(23))).toBeNull();
    expect(planMerge(uploads(30), limits, recentFrom(24))).toEqual({ inputs: uploads(8), outputLevel: 1, reason: "level_0" });
  });

  test("does not wait if an ordinary merge gives the streams dedicated objects, or if the streams are very many", () => {
    expect(planMerge(uploads(8, 80), limits, flood)?.outputLevel).toBe(1);
    expect(planMerge(uploads(8, 6000), limits, flood)?.outputLevel).toBe(1);
  });

  test("waits only for as many bytes as a merge may take, and not at all on a disk with little space", () => {
    expect(planMerge(uploads(39), { ...limits, inputBytesMax: 400_000 }, flood)).toBeNull();
    expect(planMerge(uploads(41), { ...limits, inputBytesMax: 400_000 }, flood)?.inputs).toEqual(uploads(40));
    expect(planMerge(uploads(8), { ...limits, inputBytesMax: 100_000 }, flood)?.inputs).toEqual(uploads(8));
  });
});

describe("planning deeper levels", () => {
  test("leaves any number of disjoint objects alone, and merges eight that cover one position into the next level", () => {
    const run = many(100, (i) => ({ level: 1, first: at(i, 0), last: at(i, 9) }));
    expect(planMerge(run, LIMITS)).toBeNull();
    const over = Array.from({ length: 7 }, (_, i) => entryOf(200 + i, { level: 1, first: at(40, 5), last: at(60, 0) }));
    const plan = planMerge([...run, ...over], LIMITS);
    expect(plan).toMatchObject({ outputLevel: 2, reason: "depth" });
    expect(idsOf(plan)).toEqual([41, 200, 201, 202, 203, 204, 205, 206]);
    expect(planMerge([...run, ...over.slice(1)], LIMITS)).toBeNull();
  });

  test("adjacent offsets do not overlap, but equal offsets do", () => {
    const limits = { ...LIMITS, depthMax: 2 };
    const low = entryOf(1, { level: 1, first: at(5, 0), last: at(5, 9) });
    const high = (offset: number) => entryOf(2, { level: 1, first: at(5, offset), last: at(OFFSET_MAX, OFFSET_MAX) });
    expect(planMerge([low, high(10)], limits)).toBeNull();
    expect(idsOf(planMerge([low, high(9)], limits))).toEqual([1, 2]);
  });

  test("objects of other levels do not count towards the depth", () => {
    expect(
      planMerge(
        many(14, (i) => ({ level: 1 + (i % 2) })),
        LIMITS,
      ),
    ).toBeNull();
  });

  test("objects of the last level are merged within it", () => {
    expect(
      planMerge(
        many(8, () => ({ level: 20 })),
        LIMITS,
      ),
    ).toMatchObject({ outputLevel: 20 });
  });

  test("merges adjacent small objects within their level, but not across a large one", () => {
    const limits = { ...LIMITS, smallBytes: 50 };
    const small = (i: number) => ({ level: 3, first: at(i), last: at(i, 9) });
    const plan = planMerge(many(9, small), limits);
    expect(plan).toMatchObject({ outputLevel: 3, reason: "small" });
    expect(idsOf(plan)).toEqual([1, 2, 3, 4, 5, 6, 7, 8]);
    expect(
      planMerge(
        many(14, (i) => ({ ...small(i), sizeBytes: i === 7 ? 50 : 10 })),
        limits,
      ),
    ).toBeNull();
  });
});

/** Simulates plans on summaries alone. The outputs are a run over the inputs' range and are no larger than the inputs. */
class PlanModel {
  objects: ObjectEntry[] = [];
  written = 0;
  uploaded = 0;
  #nextId = 1;

  constructor(
    private readonly chance: RandomRecords,
    private readonly limits: MergeLimits,
    private readonly objectBytes: number,
  ) {}

  add(level: number, first: RecordPosition, last: RecordPosition, sizeBytes: number): void {
    const objectId = this.#nextId++;
    if (level === 0) this.uploaded += sizeBytes;
    this.objects.push(entryOf(objectId, { level, first, last, sizeBytes }));
  }

  /** Executes the next plan and returns whether there was one. */
  step(): boolean {
    const plan = planMerge(this.objects, this.limits);
    if (plan === null) return false;
    const { inputs, outputLevel } = plan;
    expect(inputs.length).toBeGreaterThanOrEqual(2);
    expect(inputs.length).toBeLessThanOrEqual(this.limits.inputsMax);
    expect(new Set(inputs).size).toBe(inputs.length);
    for (const input of inputs) expect(this.objects).toContain(input);
    expect(new Set(inputs.map(({ summary }) => summary?.level)).size).toBe(1);
    const bytes = inputs.reduce((sum, { summary }) => sum + (summary?.sizeBytes ?? 0), 0);
    if (inputs.length > 2) expect(bytes).toBeLessThanOrEqual(this.limits.inputBytesMax);
    this.objects = this.objects.filter((entry) => !inputs.includes(entry));
    const positions = inputs.flatMap(({ summary }) => (summary === null ? [] : [summary.first, summary.last])).sort(comparePositions);
    this.#putRun(outputLevel, positions, bytes);
    this.written += bytes;
    return true;
  }

  /** Splits the inputs' range at some of their boundary positions. */
  #putRun(level: number, positions: readonly RecordPosition[], bytes: number): void {
    const [lowest, highest] = [positions[0] ?? at(0), positions.at(-1) ?? at(0)];
    const count = Math.max(1, Math.ceil(bytes / this.objectBytes));
    let first = lowest;
    for (let i = 0; i < count; i++) {
      const cut = positions[Math.floor((positions.length * (i + 1)) / count)];
      const isLast = i === count - 1 || cut === undefined || comparePositions(cut, first) < 0 || comparePositions(cut, highest) >= 0;
      const last = isLast ? highest : cut;
      this.add(level, first, last, Math.floor(bytes / count) * (this.chance.happens(0.2) ? 0.1 : 1));
      if (isLast) return;
      first = at(last.streamId, last.offset + 1);
    }
  }

  depths(): number[] {
    const levels = Map.groupBy(this.objects, ({ summary }) => summary?.level ?? 0);
    return [...levels].filter(([level]) => level > 0).map(([, entries]) => depthOf(entries.flatMap(({ summary }) => summary ?? [])));
  }

  levelCount(): number {
    return Math.max(...this.objects.map(({ summary }) => summary?.level ?? 0));
  }
}

describe("planning over any layout", () => {
  test("terminates with the small uploads and every depth below the limit, and rewrites each byte about once per level", () => {
    for (let seed = 1; seed <= 60; seed++) {
      const chance = new RandomRecords(seed);
      const limits = { ...LIMITS, depthMax: 2 + chance.below(7), inputBytesMax: 200 + chance.below(3000), smallBytes: chance.below(40) };
      const model = new PlanModel(chance, limits, 100);
      const uploads = 20 + chance.below(300);
      let plans = 0;
      for (let upload = 0; upload < uploads; upload++) {
        const first = chance.below(1000);
        const width = chance.happens(0.5) ? chance.below(20) : chance.below(1000);
        model.add(0, at(first, upload * 10), at(first + width, upload * 10 + 9), 1 + chance.below(100));
        // Sometimes planning falls behind.
        if (chance.happens(0.9)) while (model.step()) plans += 1;
        expect(plans).toBeLessThan(uploads * 20);
      }
      while (model.step()) plans += 1;
      for (const depth of model.depths()) expect(depth).toBeLessThan(limits.depthMax);
      const uploaded = model.objects.flatMap(({ summary }) => (summary?.level === 0 ? [summary] : []));
      expect(depthOf(uploaded)).toBeLessThan(limits.depthMax);
      expect(uploaded.filter(({ sizeBytes }) => sizeBytes < limits.smallBytes).length).toBeLessThan(limits.depthMax);
      expect(model.written / model.uploaded).toBeLessThanOrEqual(model.levelCount() + 1);
      // Positions at the edges of runs count twice, so a level may fill with half as many objects of the previous level.
      if (limits.depthMax < 4) continue;
      expect(model.levelCount()).toBeLessThanOrEqual(2 + Math.ceil(Math.log(uploads) / Math.log(limits.depthMax / 2)));
    }
  });

  test("with the server's limits, 5,000 uploads that span all streams are rewritten fewer than five times each", () => {
    const model = new PlanModel(new RandomRecords(5), { ...LIMITS, inputBytesMax: 1024, smallBytes: 8 }, 64);
    for (let upload = 0; upload < 5000; upload++) {
      model.add(0, at(1, upload), at(1000, upload), 1 + (upload % 16));
      while (model.step());
    }
    expect(model.written / model.uploaded).toBeLessThan(5);
    for (const depth of model.depths()) expect(depth).toBeLessThan(8);
  });
});
