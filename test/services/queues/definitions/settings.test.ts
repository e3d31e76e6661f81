import { expect, test } from "bun:test";
import { changedSettings, checkSameSettings, newSettings } from "../../../../src/services/queues/definitions/settings.ts";

const created = (input = {}) => newSettings("/mail", true, input);

test("a first backoff above the longest is refused, with both values", () => {
  const message =
    "the first backoff (backoffMs) of 600 s is above the longest (backoffMaxMs) of 300 s; lower the first, or raise the longest";
  expect(() => created({ backoffMs: 600_000, backoffMaxMs: 300_000 })).toThrow(message);
  const current = created({ backoffMs: 5000, backoffMaxMs: 5000 });
  expect(() => changedSettings("mail", current, { backoffMs: 5001 })).toThrow("5.001 s is above");
  expect(() => changedSettings("mail", current, { backoffMaxMs: 4000 })).toThrow("of 4 s");
});

test("either backoff is accepted if the other has not been chosen", () => {
  expect(created({ backoffMs: 3_600_000 }).backoffMs).toBe(3_600_000);
  expect(created({ backoffMaxMs: 200 }).backoffMaxMs).toBe(200);
});

test("a queue that has stored a first backoff above the longest can be ensured and changed", () => {
  const backoff = { backoffMs: 60_000, backoffMaxMs: 1000 };
  const stored = { ...created(), ...backoff };
  expect(() => checkSameSettings("mail", stored, backoff)).not.toThrow();
  expect(changedSettings("mail", stored, { ...backoff, paused: true })).toMatchObject({ ...backoff, paused: true });
});
