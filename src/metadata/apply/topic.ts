/**
 * Applies the commands on a topic's lifecycle: create, grow, configure, close and delete.
 *
 * Invariants:
 * - A name belongs to a stream or to a topic, never to both.
 * - A topic exists for as long as any of its segments does.
 * - A sealed segment is removed only after its parents, and only when it has no records left to read or export, unless the topic is being deleted.
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { HASH_SPACE, type HashRange } from "../../domain/key-hash.ts";
import { assert } from "../../lib/assert.ts";
import type { Outcome, StreamSettings } from "../commands/command.ts";
import { type CommandOf, done, rejected } from "../commands/outcome.ts";
import { changeRetention, withRetention } from "../commands/retention.ts";
import { isCompacted, isProtected, withOptions } from "../commands/stream-options.ts";
import type { Placement } from "../commands/topic-commands.ts";
import type { SegmentEntry, StreamEntry } from "../state/entries.ts";
import { firstNeededOffset, NO_PROGRESS, newFileExport } from "../state/file-export.ts";
import { type SegmentDetails, segmentName, type TopicEntry } from "../state/topic-entries.ts";
import type { View } from "../state/view.ts";
import { isSegment } from "../tables/topic-table.ts";
import type { ApplyContext } from "./context.ts";
import { abandonErasures, refusesDelete } from "./further-erasures.ts";
import { dropStream, releaseTopic } from "./removal.ts";
import { areFreeIds, isRejection, ownedOrUnownedStream, ownedStream } from "./stream.ts";
import { splitTableExport } from "./table-scope.ts";

const WHOLE_RANGE: HashRange = { lo: 0, hi: HASH_SPACE };

export function applyCreateTopic(context: ApplyContext, command: CommandOf<"create_topic" | "create_topic_with_options">): Outcome {
  const { state, atMs } = context;
  const { name, contentType, scaling, segments } = command;
  if (state.streamByName(name) !== null || state.topics.byName(name) !== null) return rejected("name_taken");
  const active = segments.map(({ streamId }) => streamId);
  const [topicId] = active;
  if (topicId === undefined) return rejected("layout");
  if (!areFreeIds(context, active)) return rejected("id_taken");
  const basics = withRetention<StreamSettings>({ contentType, ttlSeconds: null, expiresAtMs: null }, command.retention ?? undefined);
  const settings = withOptions(basics, "options" in command ? command.options : undefined);
  if (scaling !== null && isCompacted(settings)) return rejected("topic_state");
  const topic: TopicEntry = { ...newTopic(topicId, name, settings, atMs), scaling, active, nextSegmentId: active.length };
  state.putTopic(topic);
  const boundary = (at: number) => Math.floor((HASH_SPACE * at) / active.length);
  for (const [segmentId, placement] of segments.entries()) {
    const range = scaling === null ? WHOLE_RANGE : { lo: boundary(segmentId), hi: boundary(segmentId + 1) };
    addSegment(context, topic, placement, newDetails(topicId, segmentId, range));
  }
  return done({ topicId });
}

export function applyGrowTopic(context: ApplyContext, command: CommandOf<"grow_topic">): Outcome {
  const { state, index } = context;
  const { topicId, fromCount, added } = command;
  const plain = state.topics.byId(topicId) === null ? ownedStream(context, topicId) : null;
  if (plain !== null && isRejection(plain)) return plain;
  if (plain !== null && whyNotGrowable(plain) !== null) return rejected("topic_state");
  const before = plain === null ? state.topics.byId(topicId) : newTopic(topicId, plain.name, plain.settings, plain.createdAtMs);
  if (before?.status !== "open" || before.scaling !== null) return rejected("topic_state");
  if (before.active.length !== fromCount || added.length === 0) return rejected("layout");
  if (isLayoutHeld(context)) return rejected("gc_held");
  const active = [...before.active, ...added.map(({ streamId }) => streamId)];
  if (!areFreeIds(context, active.slice(fromCount))) return rejected("id_taken");
  const topic: TopicEntry = { ...before, version: plain === null ? before.version + 1 : 1, active, nextSegmentId: active.length };
  const [tableExport, first] = plain === null ? [{}, null] : splitTableExport(plain);
  if (first !== null) state.putStream({ ...first, name: segmentName(topic, 0), segment: newDetails(topicId, 0, WHOLE_RANGE) });
  state.putTopic({ ...topic, ...tableExport });
  for (const [at, placement] of added.entries()) {
    addSegment(context, topic, placement, { ...newDetails(topicId, fromCount + at, WHOLE_RANGE), addedIndex: index });
  }
  return done();
}

/** Returns the reason why a stream cannot become the first partition of a topic, or null if it can. */
export function whyNotGrowable({ settings, fork, forkCount, isClosed, segment }: StreamEntry): string | null {
  if (segment !== undefined) return "it is part of a topic";
  if (settings.ttlSeconds !== null) return "it has a TTL";
  if (settings.expiresAtMs !== null) return "it has an expiry time";
  if (fork !== null) return "it is a fork";
  if (forkCount > 0) return "it has forks";
  return isClosed ? "it is closed" : null;
}

/** A change of retention takes time in proportion to the number of segments. */
export function applyConfigureTopic({ state }: ApplyContext, command: CommandOf<"configure_topic">): Outcome {
  const topic = state.topics.byId(command.topicId);
  if (topic === null || topic.status === "deleting") return rejected("unknown_stream");
  if (topic.scaling === null && Object.keys(command.scaling).length > 0) return rejected("topic_state");
  const scaling = topic.scaling === null ? null : { ...topic.scaling, ...command.scaling };
  if (scaling !== null && scaling.minSegments > scaling.maxSegments) return rejected("segment_limit");
  const settings = withRetention(topic.settings, changeRetention(topic.settings.retention, command.retention));
  state.putTopic({ ...topic, scaling, settings });
  if (Object.keys(command.retention).length === 0) return done();
  for (const entry of [...state.topics.segmentsOf(topic.topicId)]) state.putStream({ ...entry, settings });
  return done();
}

/** Repeating a mark succeeds and changes nothing. */
export function applyMarkTopic(context: ApplyContext, command: CommandOf<"mark_topic">): Outcome {
  const { state } = context;
  const topic = state.topics.byId(command.topicId);
  if (topic === null || (topic.status === "deleting" && command.mark === "close")) return rejected("unknown_stream");
  if (command.mark === "close") {
    if (topic.status === "open") state.putTopic({ ...topic, status: "closing" });
    return done();
  }
  if (isProtected(topic.settings)) return rejected("protected");
  if (refusesDelete(state, topic.topicId)) return rejected("erasing");
  abandonErasures(context, topic.topicId);
  state.putTopic({ ...(state.topics.byId(topic.topicId) ?? topic), status: "deleting" });
  return done();
}

export function applyCloseSegment(context: ApplyContext, command: CommandOf<"close_segment">): Outcome {
  const { state } = context;
  const entry = ownedStream(context, command.streamId);
  if (isRejection(entry)) return entry;
  const topic = isSegment(entry) ? topicOf(state, entry) : null;
  if (topic?.status !== "closing") return rejected("topic_state");
  state.putStream({ ...entry, isClosed: true });
  if (state.topics.activeOf(topic).every(({ isClosed }) => isClosed)) state.putTopic({ ...topic, status: "closed" });
  return done();
}

/** Any live registration can remove an unowned segment. Removing a topic's last segment frees its name. */
export function applyRemoveSegment(context: ApplyContext, command: CommandOf<"remove_segment">): Outcome {
  const { state } = context;
  const entry = ownedOrUnownedStream(context, command.streamId);
  if (isRejection(entry)) return entry;
  if (!isSegment(entry) || !isRemovable(state, entry)) return rejected("topic_state");
  const topic = topicOf(state, entry);
  if (topic.status === "deleting") dropStream(state, entry, "deleted");
  else state.removeStream(entry);
  // This runs for each of up to a thousand partitions. `filter` grows its result step by step, and leaves several times the garbage.
  const position = topic.active.indexOf(entry.streamId);
  const active = position < 0 ? topic.active : topic.active.toSpliced(position, 1);
  state.putTopic({ ...topic, active, removedRecords: topic.removedRecords + (entry.segment.seal?.finalOffset ?? 0) });
  releaseTopic(state, topic.topicId);
  return done();
}

export function isRemovable(view: View, entry: SegmentEntry): boolean {
  const { topicId, seal, parents } = entry.segment;
  if (topicOf(view, entry).status === "deleting") return true;
  if (seal === null || firstNeededOffset(entry) < seal.finalOffset) return false;
  return parents.every((segmentId) => view.topics.segment(topicId, segmentId) === null);
}

export function topicOf(view: View, { segment }: SegmentEntry): TopicEntry {
  const topic = view.topics.byId(segment.topicId);
  assert(topic !== null, "a topic outlives its segments");
  return topic;
}

/** A backup uses the database as of its start. It would lose the records of a segment that is added after that. */
export function isLayoutHeld({ state, atMs }: ApplyContext): boolean {
  return state.gcHeldUntilMs !== null && atMs < state.gcHeldUntilMs;
}

export function newDetails(topicId: number, segmentId: number, { lo, hi }: HashRange): SegmentDetails {
  return { topicId, segmentId, lo, hi, parents: [], addedIndex: 0, reason: "", seal: null, request: null, skippedAtMs: null };
}

export function addSegment(context: ApplyContext, topic: TopicEntry, { streamId, owner }: Placement, segment: SegmentDetails): void {
  const { files, otherFiles, isRetyped } = context.state.streamById(topic.active[0] ?? 0) ?? {};
  context.state.putStream({
    streamId,
    name: segmentName(topic, segment.segmentId),
    settings: topic.settings,
    createdAtMs: context.atMs,
    streamEpoch: 1,
    owner: liveOrProposer(context, owner),
    deadlineMs: null,
    startOffset: 0,
    isClosed: false,
    fork: null,
    forkCount: 0,
    isDeleted: false,
    transfer: null,
    segment,
    ...(files && { files: newFileExport(files.format, files.intervalMs) }),
    ...(otherFiles && { otherFiles: { ...otherFiles, ...NO_PROGRESS } }),
    ...(isRetyped && { isRetyped }),
  });
}

function liveOrProposer({ state, proposer }: ApplyContext, owner: RegistrationName): RegistrationName {
  return state.registration(owner)?.state === "live" ? owner : proposer.name;
}

/** An open topic with one partition. */
function newTopic(topicId: number, name: string, settings: StreamSettings, createdAtMs: number): TopicEntry {
  const layout = { version: 1, active: [topicId], nextSegmentId: 1, removedRecords: 0 };
  return { topicId, name, settings, scaling: null, createdAtMs, ...layout, status: "open", decisions: [] };
}
