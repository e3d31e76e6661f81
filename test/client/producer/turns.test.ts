/** The turns that the requests of a Cloudflare Worker take at sending, on a manual clock. */
import { describe, expect, test } from "bun:test";
import { Turns } from "../../../src/client/producer/turns.ts";
import { ManualClock, quiet } from "../../support/manual-clock.ts";

/** Each turn awaits one step, which the test settles. */
class TurnStage {
  readonly clock = new ManualClock();
  readonly steps: PromiseWithResolvers<void>[] = [];
  /** The numbers of the turns that went on after their step. */
  readonly continued: number[] = [];
  readonly #waiting: (() => void)[] = [];
  readonly #turns = new Turns(this.clock, {
    isPending: () => this.#waiting.length > 0,
    run: async (turn) => {
      const number = this.steps.length;
      const step = Promise.withResolvers<void>();
      this.steps.push(step);
      await turn.guard(step.promise).catch(() => undefined);
      this.continued.push(number);
      for (const resolve of this.#waiting.splice(0)) resolve();
    },
  });

  /** Resolves once a turn has finished. */
  request(): Promise<void> {
    return this.#turns.wait<void>((waiter) => this.#waiting.push(() => waiter.resolve()));
  }
}

describe("a turn", () => {
  test("is kept for as long as its holder shows that it is alive", async () => {
    const stage = new TurnStage();
    const first = stage.request();
    await quiet();
    const second = stage.request();
    await stage.clock.advance(2000);
    expect(stage.steps).toHaveLength(1);

    stage.steps[0]?.resolve();
    await stage.clock.advance(100);
    await Promise.all([first, second]);
    expect(stage.continued).toEqual([0]);
  });

  test.each(["resolve", "reject"] as const)("that was taken over does not continue when its step comes to %s", async (outcome) => {
    const stage = new TurnStage();
    const slow = stage.request();
    await quiet();
    stage.clock.stall(1000);
    const successor = stage.request();
    await quiet();
    expect(stage.steps).toHaveLength(2);

    stage.steps[0]?.[outcome]();
    await stage.clock.advance(100);
    expect(stage.continued).toEqual([]);

    stage.steps[1]?.resolve();
    await stage.clock.advance(100);
    await Promise.all([slow, successor]);
    expect(stage.continued).toEqual([1]);
    expect(stage.clock.timerCount).toBe(0);
  });
});
