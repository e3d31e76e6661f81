import { describe, expect, test } from "bun:test";
import { type Job, LANE_JOBS_MAX, SLICE_STEPS_MAX, WorkQueue, waitFor } from "../../../src/lib/async/work-queue.ts";
import { quiet } from "../../support/manual-clock.ts";
import { SteppedLoop } from "../../support/stepped-loop.ts";

function setUp() {
  const loop = new SteppedLoop();
  const trace: string[] = [];
  function* job(name: string, steps: number, stepMs = 1): Job<string> {
    for (let step = 0; step < steps; step++) {
      if (step > 0) yield;
      loop.timeMs += stepMs;
      trace.push(name);
    }
    return name;
  }
  return { loop, trace, job, queue: new WorkQueue(loop) };
}

describe("the work queue", () => {
  test("runs one slice per turn, however many jobs wait", async () => {
    const { loop, trace, job, queue } = setUp();
    const results = Array.from({ length: 200 }, (_, index) => queue.run("list", job(String(index), 3)));
    for (let turn = 0; turn < 600; turn++) {
      expect(trace).toHaveLength(turn);
      loop.turn();
    }
    expect(await Promise.all(results)).toEqual(results.map((_, index) => String(index)));
    expect(loop.isIdle).toBeTrue();
  });

  test("lanes take turns, and the jobs of a lane run in order", () => {
    const { loop, trace, job, queue } = setUp();
    void queue.run("list", job("a", 2));
    void queue.run("list", job("b", 2));
    void queue.run("parse", job("P", 3));
    while (!loop.isIdle) loop.turn();
    expect(trace.join("")).toBe("aPaPbPb");
  });

  test("a slice grows with the time spent on other work, up to a limit", () => {
    const { loop, trace, job, queue } = setUp();
    void queue.run("list", job("a", 100, 0.25));
    const stepsAfter = (otherWorkMs: number) => {
      loop.timeMs += otherWorkMs;
      loop.turn();
      return trace.splice(0).length;
    };
    expect([stepsAfter(0), stepsAfter(4), stepsAfter(1000)]).toEqual([1, 4, 8]);
  });

  test("a slice ends even if the clock does not advance", () => {
    const { loop, trace, job, queue } = setUp();
    void queue.run("list", job("a", 1000, 0));
    loop.turn();
    expect(trace).toHaveLength(SLICE_STEPS_MAX);
  });

  test("a full lane rejects jobs until one finishes, and other lanes are unaffected", async () => {
    const { loop, job, queue } = setUp();
    for (let count = 0; count < LANE_JOBS_MAX.list; count++) void queue.run("list", job("a", 1));
    const shed = await queue.run("list", job("shed", 1)).catch((error: unknown) => error);
    expect(shed).toMatchObject({ code: "unavailable", details: { retryAfterSeconds: 1 } });
    const other = queue.run("parse", job("other", 1));
    loop.turn();
    const later = queue.run("list", job("later", 1));
    while (!loop.isIdle) loop.turn();
    expect([await other, await later]).toEqual(["other", "later"]);
  });

  test("a job stops when its signal aborts", async () => {
    const { loop, trace, job, queue } = setUp();
    const client = new AbortController();
    const result = queue.run("list", job("a", 5), client.signal).catch((error: unknown) => error);
    loop.turn();
    client.abort();
    while (!loop.isIdle) loop.turn();
    expect(await result).toMatchObject({ code: "unavailable" });
    expect(trace).toEqual(["a"]);
  });

  test("a waiting job lets others run, then gets the value or the error", async () => {
    const { loop, trace, job, queue } = setUp();
    const [value, failure] = [Promise.withResolvers<string>(), Promise.withResolvers<string>()];
    const results = Promise.allSettled([queue.run("list", waitFor(value.promise)), queue.run("list", waitFor(failure.promise))]);
    void queue.run("list", job("a", 2));
    while (!loop.isIdle) loop.turn();
    expect(trace).toEqual(["a", "a"]);
    value.resolve("value");
    failure.reject("failure");
    await quiet();
    while (!loop.isIdle) loop.turn();
    expect(await results).toEqual([
      { status: "fulfilled", value: "value" },
      { status: "rejected", reason: "failure" },
    ]);
  });
});
