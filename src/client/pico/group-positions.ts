/** Finds the position of a group's start in every unit of a stream or topic. */

import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { isStreamError, StreamError } from "../core/errors/stream-error.ts";
import type { CallOptions } from "../core/options.ts";
import type { GroupStart, GroupTarget } from "../group/options.ts";
import type { UnitCommit } from "../group/routes.ts";
import { formatUnit } from "../group/unit-name.ts";
import { ifDenied } from "../http/denied.ts";
import type { TopicLayout } from "../topic/layout.ts";
import type { PicoTopic, TopicSegmentReader } from "./topic.ts";

const LOOKUPS_MAX = 4;

/**
 * Includes the sealed segments: one that lies before the start gets its end, and so counts as finished. A segment that is created
 * during the search gets no position, and is read from its first record.
 */
export async function findPositions(topic: PicoTopic, start: GroupStart, options: CallOptions): Promise<UnitCommit[]> {
  const layout = await topic.describe(options);
  const found = await mapConcurrently(segmentIds(layout), LOOKUPS_MAX, async (id): Promise<UnitCommit[]> => {
    try {
      return [{ unit: formatUnit(topic.name, layout.kind, id), position: await findPosition(topic.segment(id), start, options) }];
    } catch (error) {
      // Retention has removed the segment.
      if (layout.kind === "elastic" && isStreamError(error, "gone")) return [];
      throw error;
    }
  });
  return found.flat();
}

/** Finds the position in one unit. `segment` may be null if the name has only one. Throws `bad_request` for a unit or offset that does not exist. */
export async function findUnitPosition(
  topic: PicoTopic,
  segment: number | null,
  target: GroupTarget,
  options: CallOptions,
): Promise<UnitCommit> {
  const layout = await topic.describe(options);
  const ids = segmentIds(layout);
  const [id = 0] = segment === null ? ids : [segment];
  const unit = formatUnit(topic.name, layout.kind, id);
  if (segment === null && ids.length > 1) {
    throw new StreamError("bad_request", `${topic.name} is a topic, and an offset belongs to one of its units; name one, such as ${unit}`);
  }
  if (!ids.includes(id)) {
    const hint =
      layout.kind === "stream" ? "it is a plain stream" : `its units end with ${formatUnit(topic.name, layout.kind, Math.max(...ids))}`;
    throw new StreamError("bad_request", `${topic.name} has no partition or segment ${id}; ${hint}`);
  }
  if (typeof target === "string" || "since" in target) return { unit, position: await findPosition(topic.segment(id), target, options) };
  const { start, tail } = await findExtent(topic.segment(id), options);
  if (target.seq >= start && target.seq <= tail) return { unit, position: target.seq };
  throw new StreamError("bad_request", `offset ${target.seq} is outside ${unit}; use one from ${start} to ${tail}`);
}

function segmentIds({ kind, segments, omittedSegments }: TopicLayout): number[] {
  if (kind === "stream") return [0];
  const listed = segments.map(({ id }) => id);
  // The layout does not say which segments it omits, but ids count up from 0.
  return omittedSegments === 0 ? listed : Array.from({ length: Math.max(...listed) + 1 }, (_, id) => id);
}

/** A token that may only read finds the ends by reading. */
function findExtent(segment: TopicSegmentReader, options: CallOptions): Promise<{ readonly start: number; readonly tail: number }> {
  return ifDenied(segment.head(options), async () => {
    const first = await segment.read({ ...options, from: "start", recordsMax: 1 });
    const last = await segment.read({ ...options, from: "tail" });
    return { start: first.records[0]?.seq ?? first.next, tail: last.next };
  });
}

async function findPosition(segment: TopicSegmentReader, start: GroupStart, options: CallOptions): Promise<number> {
  if (typeof start === "string") return (await findExtent(segment, options))[start];
  const { records, next } = await segment.read({ ...options, from: start, recordsMax: 1 });
  return records[0]?.seq ?? next;
}
