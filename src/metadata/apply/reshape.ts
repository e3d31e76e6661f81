/**
 * Applies the commands that split and merge the segments of an elastic topic.
 *
 * Invariants:
 * - The ranges of the active segments tile the hash space after every command.
 * - Only the owner of all parents seals them, and it becomes the owner of the children.
 * - A reshape never takes the number of segments above the maximum or below the minimum.
 */
import type { HashRange } from "../../domain/key-hash.ts";
import type { Outcome } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import type { SegmentEntry } from "../state/entries.ts";
import { pendingRequestOf, type ReshapeDecision, type TopicEntry } from "../state/topic-entries.ts";
import { isSegment } from "../tables/topic-table.ts";
import type { ApplyContext } from "./context.ts";
import { isTransferPending } from "./ownership.ts";
import { areFreeIds, isRejection, ownedStream } from "./stream.ts";
import { addSegment, isLayoutHeld, newDetails, topicOf } from "./topic.ts";

/** Decisions that a topic remembers. */
const DECISIONS_MAX = 32;

/** One active segment, or two neighbours. */
interface Parents {
  readonly topic: TopicEntry;
  readonly entries: readonly SegmentEntry[];
  /** The index of the first in `topic.active`. */
  readonly at: number;
}

export function applyRequestReshape(context: ApplyContext, command: CommandOf<"request_reshape">): Outcome {
  const { streamIds, reason, isManual, deadlineMs } = command;
  const parents = reshapableParents(context, streamIds);
  if ("applied" in parents) return parents;
  if (parents.entries.some(({ segment }) => pendingRequestOf(segment, context.atMs) !== null)) return rejected("reshape_pending");
  const request = { streamIds, reason, isManual, deadlineMs };
  for (const entry of parents.entries) context.state.putStream({ ...entry, segment: { ...entry.segment, request } });
  return done();
}

/** Ignores segments that are sealed or removed by now, and is rejected if that leaves none. */
export function applySkipReshape({ state, atMs }: ApplyContext, { action, streamIds, reason }: CommandOf<"skip_reshape">): Outcome {
  const known = streamIds.map((streamId) => state.streamById(streamId)).filter(isSegment);
  const active = known.filter(({ segment }) => segment.seal === null);
  const [first] = active;
  if (first === undefined) return rejected("layout");
  for (const entry of active) {
    const { request } = entry.segment;
    const isOther = request !== null && request.streamIds.join() !== streamIds.join();
    state.putStream({ ...entry, segment: { ...entry.segment, request: isOther ? request : null, skippedAtMs: atMs } });
  }
  const segments = known.map(({ segment }) => segment.segmentId);
  state.putTopic(withDecision(topicOf(state, first), { atMs, action, segments, children: [], reason }));
  return done();
}

export function applyReshape(context: ApplyContext, command: CommandOf<"reshape">): Outcome {
  const { state, atMs, index, proposer } = context;
  const { children, reason } = command;
  const parentIds = command.parents.map(({ streamId }) => streamId);
  const childIds = children.map(({ streamId }) => streamId);
  const parents = reshapableParents(context, parentIds);
  if ("applied" in parents) return parents;
  const { topic, entries, at } = parents;
  for (const entry of entries) {
    const owned = ownedStream(context, entry.streamId);
    if (isRejection(owned)) return owned;
    // Requests are waiting at the transfer's target.
    if (isTransferPending(state, entry, atMs)) return rejected("transfer_pending");
  }
  const range = { lo: entries[0]?.segment.lo ?? 0, hi: entries.at(-1)?.segment.hi ?? 0 };
  if (children.length + entries.length !== 3 || !tiles(children, range)) return rejected("layout");
  if (!areFreeIds(context, childIds)) return rejected("id_taken");

  const parentSegmentIds = entries.map(({ segment }) => segment.segmentId);
  const childSegmentIds = children.map((_, position) => topic.nextSegmentId + position);
  for (const [position, entry] of entries.entries()) {
    const { finalOffset = 0, lastTimestampMs = 0 } = command.parents[position] ?? {};
    const seal = { atMs, finalOffset, lastTimestampMs, children: childSegmentIds };
    state.putStream({ ...entry, segment: { ...entry.segment, seal, request: null } });
  }
  for (const [position, child] of children.entries()) {
    const details = newDetails(topic.topicId, topic.nextSegmentId + position, child);
    const placement = { streamId: child.streamId, owner: proposer.name };
    addSegment(context, topic, placement, { ...details, parents: parentSegmentIds, addedIndex: index, reason });
  }
  const action = entries.length === 1 ? "split" : "merge";
  state.putTopic({
    ...withDecision(topic, { atMs, action, segments: parentSegmentIds, children: childSegmentIds, reason }),
    version: topic.version + 1,
    active: topic.active.toSpliced(at, entries.length, ...childIds),
    nextSegmentId: topic.nextSegmentId + children.length,
  });
  return done();
}

/** Returns the segments if one can be split, or two can be merged, now. Otherwise returns a rejection. */
function reshapableParents(context: ApplyContext, streamIds: readonly number[]): Parents | Outcome {
  const { state } = context;
  const entries = streamIds.map((streamId) => state.streamById(streamId)).filter(isSegment);
  const [first] = entries;
  if (first === undefined || entries.length !== streamIds.length) return rejected("unknown_stream");
  const topic = topicOf(state, first);
  const { scaling, active } = topic;
  if (scaling === null || topic.status !== "open") return rejected("topic_state");
  const at = active.indexOf(first.streamId);
  if (at < 0 || entries.length > 2 || streamIds.some((streamId, offset) => active[at + offset] !== streamId)) return rejected("layout");
  if (entries.length === 1 ? active.length >= scaling.maxSegments : active.length <= scaling.minSegments) return rejected("segment_limit");
  return isLayoutHeld(context) ? rejected("gc_held") : { topic, entries, at };
}

function tiles(parts: readonly HashRange[], whole: HashRange): boolean {
  let next = whole.lo;
  for (const { lo, hi } of parts) {
    if (lo !== next || hi <= lo) return false;
    next = hi;
  }
  return next === whole.hi;
}

function withDecision(topic: TopicEntry, decision: ReshapeDecision): TopicEntry {
  return { ...topic, decisions: [decision, ...topic.decisions].slice(0, DECISIONS_MAX) };
}
