/** Splits or merges segments at an operator's request: asks their owner through the command log, and waits for the result. */
import { RESHAPE_TIMEOUT_MS } from "../../../domain/limits.ts";
import type { Clock } from "../../../lib/clock.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { awaitOutcome } from "../../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { requireCurrentView } from "../../../metadata/log/refresh-view.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import { pendingRequestOf, type TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { currentTopic, requireTopic } from "../find-topic.ts";
import type { ViewWatch } from "../view-watch.ts";
import { layoutHeld } from "./lifecycle.ts";

export interface ManualReshapeDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly watch: ViewWatch;
  readonly stopping: AbortSignal;
}

export async function reshapeByHand(deps: ManualReshapeDeps, name: string, segmentIds: readonly number[]): Promise<void> {
  const { clock, metadata, watch, stopping } = deps;
  const { view } = metadata;
  await requireCurrentView(metadata);
  if (view.streamByName(name) !== null) throw notElastic(name, "a plain stream");
  const topic = requireTopic(view, name);
  const streamIds = checkParents(view, topic, segmentIds).map(({ streamId }) => streamId);
  const isIdle = () =>
    streamIds.every((streamId) => {
      const segment = view.streamById(streamId)?.segment;
      return segment === undefined || pendingRequestOf(segment, metadata.databaseNowMs()) === null;
    });
  // An automatic request may come first.
  await watch.until(isIdle, RESHAPE_TIMEOUT_MS, stopping);
  const deadlineMs = Math.ceil(metadata.databaseNowMs() + RESHAPE_TIMEOUT_MS);
  const request = metadata.propose({ type: "request_reshape", streamIds, reason: "requested by an operator", isManual: true, deadlineMs });
  const outcome = await awaitOutcome(clock, request, name);
  if (!outcome.applied) {
    checkParents(view, currentTopic(view, topic), segmentIds);
    throw outcome.code === "gc_held" ? layoutHeld(name) : unavailable(`another split or merge of these segments of ${name} is in progress`);
  }
  const [first = 0] = streamIds;
  const isDecided = await watch.until(
    () => view.streamById(first)?.segment?.request?.deadlineMs !== deadlineMs,
    RESHAPE_TIMEOUT_MS,
    stopping,
  );
  const { decisions } = currentTopic(view, topic);
  if (view.streamById(first)?.segment?.seal !== null) return;
  const what = `${segmentIds.length === 1 ? "split of segment" : "merge of segments"} ${segmentIds.join(" and ")} of ${name}`;
  const reason = decisions.find(({ segments }) => segments.some((id) => segmentIds.includes(id)))?.reason;
  if (isDecided && reason !== undefined && metadata.databaseNowMs() < deadlineMs)
    throw new PicoError("conflict", `the ${what} was skipped: ${reason}`);
  throw new PicoError("unknown_outcome", `the ${what} has not happened yet, but still may; check the topic's layout`);
}

/** Returns the segments in range order. Throws unless they can be split or merged. */
function checkParents(view: View, topic: TopicEntry, segmentIds: readonly number[]): SegmentEntry[] {
  const { name, scaling, status } = topic;
  if (scaling === null) throw notElastic(name, "partitioned");
  if (status !== "open") throw new PicoError("closed", `topic ${name} is closed, so its segments no longer change`);
  const active = view.topics.activeOf(topic);
  const listed = `its active segments are ${active.map(({ segment }) => segment.segmentId).join(", ")}, in key order`;
  const parents = active.filter(({ segment }) => segmentIds.includes(segment.segmentId));
  for (const id of segmentIds) {
    if (id >= topic.nextSegmentId) throw new PicoError("not_found", `topic ${name} has no segment ${id}; ${listed}`);
    if (parents.every(({ segment }) => segment.segmentId !== id))
      throw new PicoError("conflict", `segment ${id} of ${name} is sealed; ${listed}`);
  }
  const [left, right] = parents;
  if (segmentIds.length === 2 && left?.segment.hi !== right?.segment.lo) {
    throw new PicoError("bad_request", `segments ${segmentIds.join(" and ")} of ${name} are not neighbours; ${listed}`, { what: "merge" });
  }
  if (segmentIds.length === 1 && active.length >= scaling.maxSegments) {
    throw new PicoError(
      "conflict",
      `topic ${name} has reached its maximum number of segments (${scaling.maxSegments}); raise maxSegments first`,
    );
  }
  if (segmentIds.length === 2 && active.length <= scaling.minSegments) {
    throw new PicoError(
      "conflict",
      `topic ${name} has reached its minimum number of segments (${scaling.minSegments}); lower minSegments first`,
    );
  }
  return parents;
}

function notElastic(name: string, kind: string): PicoError {
  return new PicoError("bad_request", `${name} is ${kind}; only an elastic topic, created with Pico-Segments, splits and merges`, {
    what: "path",
  });
}
