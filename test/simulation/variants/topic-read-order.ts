/** Variants in which a topic-wide read begins a child too early. Each hides some of a segment's parents from the reader. */
import type { SegmentDetails } from "../../../src/metadata/state/topic-entries.ts";
import type { TopicView } from "../../../src/metadata/state/view.ts";
import { ReadProgress } from "../../../src/services/topics/read/progress.ts";
import { patchMethod } from "./patch-method.ts";

/** The child of a merge waits only for its first parent. */
export function readBeforeSecondParent(): () => void {
  return patchMethod(
    ReadProgress.prototype,
    "readable",
    (readable) =>
      function (this: ReadProgress, view) {
        return readable.call(
          this,
          withParents(view, ({ parents }) => parents.slice(0, 1)),
        );
      },
  );
}

/** A sealed segment without records counts as finished, whether or not its own parents are. */
export function readBeforeGrandparent(): () => void {
  return patchMethod(
    ReadProgress.prototype,
    "update",
    (update) =>
      function (this: ReadProgress, view, topic) {
        return update.call(
          this,
          withParents(view, ({ parents, seal }) => (seal?.finalOffset === 0 ? [] : parents)),
          topic,
        );
      },
  );
}

function withParents(view: TopicView, parentsOf: (segment: SegmentDetails) => readonly number[]): TopicView {
  const segment: TopicView["segment"] = (topicId, segmentId) => {
    const entry = view.segment(topicId, segmentId);
    return entry === null ? null : { ...entry, segment: { ...entry.segment, parents: parentsOf(entry.segment) } };
  };
  return { segment, segmentsOf: (topicId) => view.segmentsOf(topicId) } as TopicView;
}
