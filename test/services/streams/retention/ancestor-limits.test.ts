import { expect, test } from "bun:test";
import { limitsOfSegments } from "../../../../src/services/streams/retention/ancestor-limits.ts";
import { A, TopicFixture } from "../../../metadata/topic-fixture.ts";

/** The limit is 100 bytes. `sizes` and the result are by segment id. */
async function limits({ state, topic }: TopicFixture, sizes: readonly number[]) {
  const found = await limitsOfSegments(
    [...state.topics.segmentsOf(topic.topicId)],
    100,
    async ({ segment }) => sizes[segment.segmentId] ?? 0,
  );
  return sizes.map((_, id) => found.get(id));
}

test("a split parent keeps what the emptier child has room for, counted in proportion to its range", async () => {
  const fixture = new TopicFixture();
  fixture.split(0, 1);
  expect(await limits(fixture, [100, 100, 80])).toEqual([40, 100, 100]);
  expect(await limits(fixture, [100, 100, 120])).toEqual([0, 100, 100]);
});

test("merged parents share their child's room, and one gets what the other cannot fill", async () => {
  const fixture = new TopicFixture([A, A]);
  fixture.merge(0, 1, [1, 1]);
  expect(await limits(fixture, [100, 100, 20])).toEqual([40, 40, 100]);
  expect(await limits(fixture, [100, 10, 20])).toEqual([70, 40, 100]);
});

test("a grandparent keeps nothing once the segments after it fill the limit", async () => {
  const fixture = new TopicFixture();
  fixture.split(0, 1);
  fixture.merge(1, 2, [1, 1]);
  expect(await limits(fixture, [100, 40, 40, 20])).toEqual([0, 40, 40, 100]);
  expect(await limits(fixture, [100, 30, 30, 20])).toEqual([20, 40, 40, 100]);
});
