import { expect, test } from "bun:test";
import { decodePosition } from "../../../../src/services/topics/read/position-format.ts";
import { ReadProgress } from "../../../../src/services/topics/read/progress.ts";
import { A, TopicFixture } from "../../../metadata/topic-fixture.ts";

/** A reader that keeps nothing but its position between steps. */
function readerOf(fixture: TopicFixture) {
  const { topics } = fixture.state;
  let { position } = ReadProgress.beforeAll(fixture.topic);
  const step = (change: (progress: ReadProgress) => void = () => {}) => {
    const progress = ReadProgress.resume(topics, fixture.topic, decodePosition(position) ?? expect.unreachable()) ?? expect.unreachable();
    const skipped = progress.update(topics, fixture.topic);
    change(progress);
    progress.update(topics, fixture.topic);
    position = progress.position;
    return { skipped, readable: progress.readable(topics).map(({ entry }) => entry.segment.segmentId), position };
  };
  return { step, read: (id: number, count: number) => step((progress) => progress.advance(id, count)) };
}

test("a merged segment is read only after both of its parents", () => {
  const fixture = new TopicFixture([A, A]);
  fixture.merge(0, 1, [2, 3]);
  const reader = readerOf(fixture);
  expect([reader.step(), reader.read(0, 2), reader.read(1, 2), reader.read(1, 1)].map(({ readable }) => readable)).toEqual([
    [0, 1],
    [1],
    [1],
    [2],
  ]);
});

test("an empty segment does not unlock its children before its parent is read", () => {
  const fixture = new TopicFixture();
  fixture.split(0, 2);
  fixture.split(1, 0);
  const reader = readerOf(fixture);
  expect([reader.step().readable, reader.read(0, 2).readable]).toEqual([[0], [2, 3, 4]]);
});

test.each([
  [5, 0],
  [3, 2],
])("a reader that had read %d of 5 records of a removed segment has missed %d", (readCount, missedCount) => {
  const fixture = new TopicFixture();
  const reader = readerOf(fixture);
  reader.read(0, readCount);
  fixture.split(0, 5);
  fixture.merge(1, 2);
  fixture.trim(0, 5);
  for (const id of [0, 1, 2]) fixture.remove(id);
  expect(reader.step()).toMatchObject({ skipped: missedCount, readable: [3] });
  expect(reader.step().skipped).toBe(0);
});

test("a position stays short however long the topic's history is", () => {
  const fixture = new TopicFixture();
  for (let id = 0; id < 900; id += 3) {
    fixture.split(id, 1);
    fixture.merge(id + 1, id + 2);
  }
  const reader = readerOf(fixture);
  for (let id = 0; id < 900; id += 3) expect(reader.read(id, 1).position.length).toBeLessThan(40);
  expect(reader.step().readable).toEqual([900]);
});

test("a position is not resumed in a view that lacks a seal that it has passed", () => {
  const [ahead, behind] = [new TopicFixture(), new TopicFixture()];
  ahead.split(0, 1);
  const position = decodePosition(readerOf(ahead).read(0, 1).position) ?? expect.unreachable();
  expect(ReadProgress.resume(behind.state.topics, behind.topic, position)).toBeNull();
});

test("a position that is cut short or altered anywhere is rejected", () => {
  const { position } = readerOf(new TopicFixture([A, A])).read(1, 300);
  for (let at = 0; at < position.length - 1; at++) {
    expect(decodePosition(position.slice(0, at))).toBeNull();
    expect(decodePosition(position.slice(0, at) + (position[at] === "x" ? "y" : "x") + position.slice(at + 1))).toBeNull();
  }
});
