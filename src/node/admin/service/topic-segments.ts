/** Maps between a topic's segments, which requests name by topic and id, and the streams that hold them. */
import type { Static } from "@sinclair/typebox";
import { PicoError } from "../../../lib/errors.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { segmentName, segmentNoun, type TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { TopicOfStream } from "../schemas/topic.ts";

/** The most segment ids that an error message lists. */
const LISTED_IDS_MAX = 16;

/**
 * Returns the plain stream, or the topic's segment, or null if the name is unknown. A plain stream counts as its own partition 0.
 * Throws `bad_request` for a topic without `segmentId`, and `not_found` for a segment that does not exist.
 */
export function findStream(view: View, name: string, segmentId: number | null): StreamEntry | null {
  const topic = view.topics.byName(name);
  if (topic === null) {
    const entry = view.streamByName(name);
    if (entry === null || segmentId === null || segmentId === 0) return entry;
    throw new PicoError("not_found", `stream ${name} is not a topic, so it has no segment ${segmentId}`, { name });
  }
  const noun = segmentNoun(topic);
  if (segmentId === null) {
    const remedy = `select one with the parameter segment (--segment); ${listActive(view, topic)}`;
    throw new PicoError("bad_request", `${name} is a topic, and each of its ${noun}s has its own owner: ${remedy}`, { what: "segment" });
  }
  const entry = view.topics.segment(topic.topicId, segmentId);
  if (entry !== null) return entry;
  const failure =
    segmentId < topic.nextSegmentId ? `${segmentName(topic, segmentId)} has been removed` : `topic ${name} has no ${noun} ${segmentId}`;
  throw new PicoError("not_found", `${failure}; ${listActive(view, topic)}`, { name });
}

function listActive(view: View, topic: TopicEntry): string {
  if (topic.status === "deleting") return "the topic is being deleted";
  if (topic.scaling === null) return `its partitions are 0 to ${topic.active.length - 1}`;
  const ids = view.topics.activeOf(topic).map(({ segment }) => segment.segmentId);
  const listed = ids.sort((left, right) => left - right).slice(0, LISTED_IDS_MAX);
  const rest = ids.length - listed.length;
  return `its active segments are ${listed.join(", ")}${rest > 0 ? ` and ${rest} more` : ""}`;
}

export function topicOf(view: View, { segment }: StreamEntry): Static<typeof TopicOfStream> {
  if (segment === undefined) return null;
  const topic = view.topics.byId(segment.topicId);
  return topic === null ? null : { name: topic.name, segment: segment.segmentId };
}
