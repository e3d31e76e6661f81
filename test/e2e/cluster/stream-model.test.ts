/** Checks that the model used by the cluster tests detects the faults that it exists to find. */
import { expect, test } from "bun:test";
import { type Attempt, StreamModel } from "./stream-model.ts";

/** Builds a stream with two acknowledged attempts by one writer, of two records and of one, and returns their texts. */
function setUp() {
  const model = new StreamModel("/s", false);
  model.mayExist = true;
  model.mayBeMissing = false;
  const first = acknowledge(model, 0, [30, 40], 0);
  const second = acknowledge(model, 1, [50], 2);
  const texts = [...model.texts(first), ...model.texts(second)];
  return { model, first, second, texts };
}

function acknowledge(model: StreamModel, number: number, lengths: readonly number[], offset: number): Attempt {
  const attempt = model.begin("w", number, lengths);
  model.accepted(attempt, offset);
  return attempt;
}

/** Returns the violations that the model finds in a stream with these contents. */
function check(model: StreamModel, texts: readonly string[], head: { startOffset?: number; isClosed?: boolean } = {}): readonly string[] {
  model.observeHead({ startOffset: 0, isClosed: false, ...head, tail: texts.length });
  const from = model.beginScan(true);
  for (const [offset, text] of texts.entries()) if (offset >= from) model.scan(offset, text);
  model.endScan();
  return model.violations;
}

test("acknowledged records at their offsets are valid", () => {
  const { model, texts } = setUp();
  expect(check(model, texts)).toEqual([]);
});

test("an unacknowledged attempt may be entirely present or entirely absent", () => {
  for (const isThere of [true, false]) {
    const { model, texts } = setUp();
    const open = model.begin("w", 2, [30, 30]);
    expect(check(model, isThere ? [...texts, ...model.texts(open)] : texts)).toEqual([]);
  }
});

test("half of an unacknowledged batch is a violation, at the end or in the middle", () => {
  const { model, texts } = setUp();
  const open = model.begin("w", 2, [30, 30]);
  expect(check(model, [...texts, ...model.texts(open).slice(0, 1)])).not.toEqual([]);

  const other = setUp();
  const torn = other.model.begin("w", 2, [30, 30]);
  const later = other.model.begin("v", 0, [30]);
  expect(check(other.model, [...other.texts, ...other.model.texts(torn).slice(0, 1), ...other.model.texts(later)])).not.toEqual([]);
});

test("a lost record, a lost tail and a missing stream are violations", () => {
  const { texts } = setUp();
  expect(check(setUp().model, texts.slice(1))).not.toEqual([]);
  expect(check(setUp().model, texts.slice(0, 2))).not.toEqual([]);
  const { model } = setUp();
  model.observeHead(null);
  expect(model.violations).toHaveLength(1);
});

test("a duplicated, changed or reordered record is a violation", () => {
  const { texts } = setUp();
  const [one = "", two = "", three = ""] = texts;
  expect(check(setUp().model, [...texts, one])).not.toEqual([]);
  expect(check(setUp().model, [one, `${two.slice(0, -1)}!`, three])).not.toEqual([]);
  expect(check(setUp().model, [three, one, two])).not.toEqual([]);
});

test("an unacknowledged attempt stored after a later attempt by the same writer is a violation", () => {
  const { model, texts } = setUp();
  const open = model.begin("w", 2, [30]);
  const next = model.begin("w", 3, [30]);
  expect(check(model, [...texts, ...model.texts(next), ...model.texts(open)])).not.toEqual([]);
});

test("a rejected attempt that is present, and a deduplicated attempt that is absent, are violations", () => {
  const rejected = setUp();
  const attempt = rejected.model.begin("w", 2, [30]);
  rejected.model.rejected(attempt);
  expect(check(rejected.model, [...rejected.texts, ...rejected.model.texts(attempt)])).not.toEqual([]);

  const confirmed = setUp();
  confirmed.model.accepted(confirmed.model.begin("w", 2, [30]), null);
  expect(check(confirmed.model, confirmed.texts)).not.toEqual([]);
});

test("the trim point must be between the acknowledged and the requested one", () => {
  for (const [startMin, startMax, startOffset, isRight] of [
    [1, 1, 1, true],
    [1, 2, 2, true],
    [1, 2, 0, false],
    [0, 1, 2, false],
  ] as const) {
    const { model, texts } = setUp();
    Object.assign(model, { startMin, startMax });
    expect(check(model, texts, { startOffset }).length === 0).toBe(isRight);
  }
});

test("an acknowledged close must persist, and a stream must not close by itself", () => {
  const { model, texts } = setUp();
  Object.assign(model, { mayBeOpen: false, mayBeClosed: true });
  expect(check(model, texts, { isClosed: false })).not.toEqual([]);
  expect(check(setUp().model, texts, { isClosed: true })).not.toEqual([]);
});

test("a record that was read once must remain", () => {
  const { model, texts } = setUp();
  const [text = ""] = model.texts(model.begin("w", 2, [30]));
  model.observe(3, text);
  expect(check(model, texts)).not.toEqual([]);
});
