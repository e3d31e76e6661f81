/** The parameters and headers that topics add to stream operations. The protocols differ only in the prefix of the header names. */
import { Type as t } from "@sinclair/typebox";
import type { HeaderSpec, ParameterSpec } from "../../../../api/http/routes/framework/operation-spec.ts";
import { header, Offset } from "../../../../api/http/routes/framework/operation-spec.ts";
import { PARTITIONS_MAX, TOPIC_SEGMENTS_MAX } from "../../../../domain/limits.ts";

type Headers = Readonly<Record<string, HeaderSpec>>;

export interface TopicFields {
  readonly createParameters: readonly ParameterSpec[];
  readonly appendParameters: readonly ParameterSpec[];
  /** Of responses to `PUT` and `HEAD`. */
  readonly stateHeaders: Headers;
  readonly appendHeaders: Headers;
  /** Of responses to `GET` and `HEAD` of one segment. */
  readonly segmentHeaders: Headers;
}

/** In these three, an empty value counts as absent. */
const SelectorValue = t.String({ pattern: "^(0|[1-9][0-9]{0,14})?$" });
const PartitionCount = t.String({ pattern: "^([1-9][0-9]{0,3})?$" });
const SegmentRange = t.String({ pattern: "^([1-9][0-9]{0,2}(\\.\\.[1-9][0-9]{0,2})?)?$" });

export const SELECTOR_PARAMETERS: readonly ParameterSpec[] = [
  {
    name: "partition",
    in: "query",
    description: "Addresses one partition of a partitioned topic as a stream. A plain stream is its own partition 0.",
    schema: SelectorValue,
  },
  {
    name: "segment",
    in: "query",
    description:
      "Like `partition`, and also for a segment of an elastic topic, which cannot be appended to directly. Excludes `partition`.",
    schema: SelectorValue,
  },
];

export function topicFields(prefix: "Pico" | "Stream"): TopicFields {
  const version = { [`${prefix}-Topic-Version`]: header("Only for a topic: increases with each split, merge and growth", Offset) };
  const count = { [`${prefix}-Partitions`]: header("Only for a partitioned topic: its number of partitions", Offset) };
  const part = {
    [`${prefix}-Partition`]: header("The partition, if the request concerned exactly one", Offset),
    [`${prefix}-Segment`]: header("The segment of an elastic topic, if the request concerned exactly one", Offset),
  };
  const nextSegments = header("At the end of a sealed segment: the segments that continue it, separated by commas");
  const partitions = { name: `${prefix}-Partitions`, in: "header", schema: PartitionCount } as const;
  return {
    createParameters: [
      { ...partitions, description: `Creates a topic with this many partitions, at most ${PARTITIONS_MAX}. 1 creates a plain stream.` },
      {
        name: `${prefix}-Segments`,
        in: "header",
        description: `Creates an elastic topic with \`min..max\` segments, from 1 to ${TOPIC_SEGMENTS_MAX}. \`4\` means \`4..4\`. Excludes \`${prefix}-Partitions\`.`,
        schema: SegmentRange,
      },
    ],
    appendParameters: [
      ...SELECTOR_PARAMETERS,
      {
        ...partitions,
        description:
          "For a whole partitioned topic: the number of partitions to route over, by default all. Keep it for retries, because growth remaps keys.",
        // Not validated where it has no meaning.
        schema: t.String(),
      },
    ],
    stateHeaders: { ...version, ...count, [`${prefix}-Segments`]: header("Only for an elastic topic: its limits, as `min..max`") },
    appendHeaders: { ...version, ...count, ...part },
    segmentHeaders: { ...part, [`${prefix}-Next-Segments`]: nextSegments },
  };
}
