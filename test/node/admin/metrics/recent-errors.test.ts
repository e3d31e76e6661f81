import { describe, expect, test } from "bun:test";
import { PicoError } from "../../../../src/lib/errors.ts";
import { createLogger, silentLogger } from "../../../../src/lib/telemetry/log.ts";
import { PROBLEM_CHARACTERS_MAX } from "../../../../src/lib/telemetry/loop-stats.ts";
import { RECENT_ERRORS_MAX, RecentErrorLogger } from "../../../../src/node/admin/metrics/recent-errors.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

describe("recent errors", () => {
  test("identical messages are merged and counted, including those of child loggers, newest first", async () => {
    const clock = new ManualClock(1000);
    const log = new RecentErrorLogger(silentLogger, clock);
    log.warn("the store is slow");
    log.info("nothing of this");
    await clock.advance(10);
    log.error("an upload failed", { error: new PicoError("storage_full", "no space left") });
    await clock.advance(10);
    log.child({ of: "a part" }).warn("the store is slow");
    expect(log.recentErrors).toEqual([
      { atMs: 1020, level: "warn", message: "the store is slow", count: 2 },
      { atMs: 1010, level: "error", message: "an upload failed: no space left (storage_full)", count: 1 },
    ]);
    expect(log.counts).toEqual({ warn: 2, error: 1 });
  });

  test("the number and length of retained messages are bounded", () => {
    const log = new RecentErrorLogger(silentLogger, new ManualClock());
    for (let number = 0; number < 1000; number++) log.error(`${number} ${"x".repeat(100_000)}`);
    expect(log.recentErrors.length).toBe(RECENT_ERRORS_MAX);
    expect(log.recentErrors[0]?.message.startsWith("999 ")).toBe(true);
    expect(Math.max(...log.recentErrors.map(({ message }) => message.length))).toBe(PROBLEM_CHARACTERS_MAX);
    expect(log.counts.error).toBe(1000);
  });

  test("control characters are escaped, truncation keeps characters whole, and unprintable errors are recorded", () => {
    const log = new RecentErrorLogger(silentLogger, new ManualClock());
    log.error("request failed", { error: new Error("/a\u001b[2J\u202e\n/b") });
    log.error("cut", { error: new Error("😀".repeat(PROBLEM_CHARACTERS_MAX)) });
    const textless: unknown = Object.create(null);
    log.warn("thrown", { error: textless });
    const [thrown, cut, named] = log.recentErrors;
    expect(named?.message).toBe("request failed: /a\\u001b[2J\\u202e\\u000a/b");
    expect(cut?.message.isWellFormed()).toBe(true);
    expect(thrown?.message).toBe("thrown: the thrown value cannot be converted to a string");
  });

  test("log lines are passed on unchanged", () => {
    const lines: string[] = [];
    const clock = new ManualClock();
    const base = createLogger({ level: "info", format: "json", destination: { write: (line) => lines.push(line) }, clock });
    const log = new RecentErrorLogger(base, clock);
    log.debug("not this");
    log.warn("this", { fact: 1 });
    expect(lines.map((line) => JSON.parse(line))).toMatchObject([{ level: "warn", message: "this", fact: 1 }]);
  });
});
