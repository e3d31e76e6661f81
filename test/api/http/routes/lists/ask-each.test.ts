import { expect, test } from "bun:test";
import { askEach } from "../../../../../src/api/http/routes/lists/ask-each.ts";
import { type Clock, systemClock } from "../../../../../src/lib/clock.ts";
import { unavailable } from "../../../../../src/lib/errors.ts";

/** Every timer fires in the next turn. */
const hastyClock: Clock = Object.assign(Object.create(systemClock), {
  schedule: (_delayMs: number, callback: () => void) => systemClock.schedule(1, callback),
});

test("calls that hang or fail do not keep the later ones from responding", async () => {
  const items = Array.from({ length: 100 }, (_, at) => at);
  const outcomes = await askEach(hastyClock, items, async (item) => {
    if (item < 98) await new Promise(() => {});
    if (item === 98) throw unavailable("it is moving");
    return "counted";
  });
  expect([...outcomes.values()].slice(-3)).toEqual([
    { problem: "it did not respond in time" },
    { problem: "it is moving; try again" },
    { value: "counted" },
  ]);
});
