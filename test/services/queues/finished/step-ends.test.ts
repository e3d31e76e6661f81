import { expect, test } from "bun:test";
import { StepEnds } from "../../../../src/services/queues/state/ended/step-ends.ts";

test("a postponed end does not wait for the records of jobs that have ended since", () => {
  let nextSequence = 5;
  const ends = new StepEnds(() => nextSequence);
  ends.setTracking(true);
  ends.end({ segmentId: null, offset: 0, timestampMs: 1 }, 2);
  nextSequence = 9;
  ends.postpone(ends.takeEnded()[0]);
  expect(ends.takeEnded()).toMatchObject([{ endedAtMs: 2, finishedBelow: 5 }]);
});
