import { describe, expect, spyOn, test } from "bun:test";
import { REQUESTED_SEGMENTS_MAX } from "../../../../src/services/topics/policy/reshape-plan.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { evenLoad, type Load, PlanModel } from "./plan-model.ts";

/** Gives the first segments these rates, by segment id, and any others none. */
function byId(...rates: readonly number[]): Load {
  return ({ segment }) => rates[segment.segmentId] ?? 0;
}

function secondsOf({ decisions }: PlanModel): number[] {
  return [...new Set(decisions.map(({ second }) => second))];
}

describe("splits", () => {
  test("a flood doubles the segments once per window, until each is below the threshold", () => {
    const model = new PlanModel(1).run(120, evenLoad(7900));
    expect([model.count, secondsOf(model)]).toEqual([8, [11, 22, 33]]);
    expect(model.decisions[0]?.reason).toBe("load of 7900 records/s, above 1000 records/s for 10 s");
  });

  test("a window shorter than the reports' applies to new segments too", () => {
    const model = new PlanModel(1, { splitAfterMs: 1000 }).run(30, evenLoad(7900));
    expect([model.count, secondsOf(model)]).toEqual([8, [2, 4, 6]]);
  });

  test("bytes alone cause a split", () => {
    const model = new PlanModel(1);
    model.bytesPerRecord = 2 ** 20;
    expect(model.run(30, evenLoad(1.5)).decisions.map(({ reason }) => reason)).toEqual(["load of 1.5 MiB/s, above 1 MiB/s for 10 s"]);
  });

  test("bursts shorter than the window cause none", () => {
    const model = new PlanModel(1).run(20);
    for (let burst = 0; burst < 10; burst++) model.run(5, evenLoad(3000)).run(10);
    expect(model.decisions).toEqual([]);
  });

  test("the hottest segments get the remaining capacity, and pending splits count towards it", () => {
    const model = new PlanModel(4, { minSegments: 4, maxSegments: 6 });
    model.owners = "wait";
    expect(model.run(20, byId(2000, 5000, 3000, 4000)).requestedCount).toBe(2);
    model.owners = "reshape";
    expect(model.run(1, byId(2000, 5000, 3000, 4000)).decisions.map(({ segments }) => segments)).toEqual([[1], [3]]);
  });

  test("the backoff after a skipped split grows to five minutes", () => {
    const model = new PlanModel(1);
    model.owners = "skip";
    expect(secondsOf(model.run(1000, evenLoad(2000)))).toEqual([11, 41, 81, 161, 321, 621, 921]);
  });

  test("at the maximum, one rare decision says so, and a higher maximum takes effect at once", () => {
    const model = new PlanModel(4, { maxSegments: 4 }).run(200, evenLoad(6000));
    expect(model.decisions.map(({ second }) => second)).toEqual([11, 41, 81, 161]);
    expect(model.decisions[0]?.reason).toBe(
      "the topic has its maximum number of segments (4): load of 1500 records/s, above 1000 records/s for 10 s",
    );
    model.configure({ maxSegments: 8 });
    expect(model.run(1, evenLoad(6000)).count).toBe(8);
  });
});

describe("merges", () => {
  test("an idle topic halves once per window, down to its minimum", () => {
    const model = new PlanModel(16, { minSegments: 3 }).run(600);
    expect([model.count, secondsOf(model)]).toEqual([3, [61, 121, 181]]);
    expect(model.decisions[0]?.reason).toBe("combined load of 0 records/s and 0 bytes/s, below 100 records/s and 102 KiB/s for 60 s");
  });

  test("a window of 3 s is kept, and no segment is merged sooner than that after its creation", () => {
    expect(secondsOf(new PlanModel(8, { mergeAfterMs: 3000 }).run(30))).toEqual([4, 7, 10]);
    expect(secondsOf(new PlanModel(8, { mergeAfterMs: 0 }).run(30))).toEqual([3, 6, 9]);
  });

  test.each([
    ["below a tenth of the threshold", [40, 40, 80, 80], 3],
    ["even, and above a tenth of the threshold", [60, 60, 60, 60], 4],
    ["below the average", [150, 150, 900, 900], 3],
    ["below the average, but above half the threshold", [260, 260, 990, 990], 4],
  ])("with neighbours %s", (_, rates, count) => {
    expect(new PlanModel(4).run(100, byId(...rates)).count).toBe(count);
  });

  test("load restarts the window", () => {
    const model = new PlanModel(2).run(50).run(1, evenLoad(5000)).run(100);
    expect(secondsOf(model)).toEqual([120]);
  });

  test("missing reports cause none, and restart the window", () => {
    const model = new PlanModel(2).run(50);
    model.isReporting = false;
    model.run(100);
    model.isReporting = true;
    expect(secondsOf(model.run(100))).toEqual([210]);
  });

  test("a segment that is missing from a full report is quiet only if the unlisted traffic is low", () => {
    const model = new PlanModel(2);
    model.plainStreamCount = 100;
    expect(model.run(200, evenLoad(800)).count).toBe(2);
    expect(model.run(100, evenLoad(20)).count).toBe(1);
  });

  test("a skipped merge waits for another window", () => {
    const model = new PlanModel(2);
    model.owners = "skip";
    expect(secondsOf(model.run(200))).toEqual([61, 121, 181]);
  });
});

describe("changed bounds", () => {
  test("a higher minimum splits without load or waiting", () => {
    const model = new PlanModel(1).run(1);
    model.configure({ minSegments: 6 });
    expect([model.run(100).count, secondsOf(model)]).toEqual([6, [2, 3, 4]]);
    expect(model.decisions[0]?.reason).toBe("the topic has fewer segments (1) than its minimum (6)");
  });

  test("a lower maximum merges the least loaded neighbours, once their load is known", () => {
    const load = byId(900, 300, 400, 900);
    const model = new PlanModel(4).run(20, load);
    model.configure({ maxSegments: 3 });
    model.isReporting = false;
    expect(model.run(5, load).count).toBe(4);
    model.isReporting = true;
    expect(model.run(5, load).decisions).toMatchObject([{ segments: [1, 2], second: 26 }]);
  });
});

test("a noisy load near any threshold settles", () => {
  const random = new SeededRandom(1);
  for (const rate of [100, 500, 1000, 2000, 4000, 8000]) {
    const noisy: Load = (entry) => evenLoad(rate)(entry) * (0.7 + 0.6 * random.fraction());
    const model = new PlanModel(2).run(600, noisy);
    const { version } = model.topic;
    expect([rate, model.run(1200, noisy).topic.version]).toEqual([rate, version]);
  }
});

test("a GC hold delays a split until it ends", () => {
  const model = new PlanModel(1);
  model.isHeld = true;
  model.run(50, evenLoad(1500));
  model.isHeld = false;
  expect(secondsOf(model.run(50, evenLoad(1500)))).toEqual([51]);
});

test("a closing topic is left alone", () => {
  const model = new PlanModel(4);
  model.apply({ type: "mark_topic", topicId: model.topic.topicId, mark: "close" });
  expect(model.run(100, byId(5000)).decisions).toEqual([]);
});

test("a new lease holder, or one that has paused, watches a whole window again", () => {
  const replaced = new PlanModel(2).run(50);
  replaced.memory = null;
  expect(secondsOf(replaced.run(100))).toEqual([111]);
  const paused = new PlanModel(2).run(50);
  paused.fixture.atMs += 30_000;
  expect(secondsOf(paused.run(100))).toEqual([141]);
});

test("a clock that is set back does not hold up a merge", () => {
  const model = new PlanModel(2).run(10);
  model.fixture.atMs -= 3_600_000;
  expect(model.run(61).count).toBe(1);
});

test("the segments of idle topics are not visited until a merge is due", () => {
  const model = new PlanModel(16);
  for (let at = 0; at < 20; at++) model.addTopic(16, { minSegments: at % 2 === 0 ? 1 : 16 });
  model.run(1);
  const visits = spyOn(model.fixture.state.topics, "activeOf");
  model.run(59);
  expect(visits).not.toHaveBeenCalled();
  expect(model.run(1).count).toBe(8);
});

test("many due merges are requested a bounded number at a time, and do not delay a split", () => {
  const model = new PlanModel(1);
  for (let at = 0; at < 20; at++) model.addTopic(16, { mergeAfterMs: 3000 });
  model.owners = "wait";
  expect(model.run(5, evenLoad(1500)).requestedCount).toBe(REQUESTED_SEGMENTS_MAX / 2);
  expect(model.run(6, evenLoad(1500)).requestedCount).toBe(REQUESTED_SEGMENTS_MAX / 2 + 1);
});
