/**
 * Checks all invariants of a metadata state, in time proportional to its size. For tests and simulations. Throws an
 * `InvariantError` that names the first violation.
 */

import { HASH_SPACE } from "../../src/domain/key-hash.ts";
import { assert } from "../../src/lib/assert.ts";
import type { RegistrationEntry } from "../../src/metadata/state/entries.ts";
import { encodeRowValue } from "../../src/metadata/state/state-format.ts";
import { RowSum } from "../../src/metadata/state/state-hash.ts";
import type { TopicEntry } from "../../src/metadata/state/topic-entries.ts";
import type { MetadataState } from "../../src/metadata/tables/state.ts";

export function checkInvariants(state: MetadataState): void {
  checkStreams(state);
  checkTopics(state);
  checkCounts(state);
  checkRegistrations(state);
  checkObjects(state);
  checkHash(state);
}

function checkStreams(state: MetadataState): void {
  const forks = new Map<number, number>();
  const listed = state.listStreams("", null, Number.MAX_SAFE_INTEGER);
  let visible = 0;
  for (const entry of state.streams()) {
    if (!entry.isDeleted && entry.segment === undefined) visible += 1;
    if (entry.segment !== undefined) {
      const { topicId, segmentId } = entry.segment;
      const isIndexed = state.topics.byId(topicId) !== null && state.topics.segment(topicId, segmentId) === entry;
      assert(isIndexed, `stream ${entry.streamId} is a segment of a known topic`);
    }
    assert(entry.streamId < state.counters.nextStreamId, `stream ${entry.streamId} has a reserved id`);
    assert(state.streamByName(entry.name)?.streamId === entry.streamId, `the name of stream ${entry.streamId} is its own`);
    assert(entry.owner === null || state.registration(entry.owner) !== null, `the owner of stream ${entry.streamId} is known`);
    const hasFinalExport = entry.finalExport !== undefined;
    assert(entry.isDeleted ? entry.forkCount > 0 || hasFinalExport : !hasFinalExport, `stream ${entry.streamId} is kept only while needed`);
    assert(
      state.streamIdsInFinalExport().has(entry.streamId) === hasFinalExport,
      `the final export of stream ${entry.streamId} is indexed`,
    );
    if (entry.base !== undefined) {
      assert(state.streamOfBase(entry.base.streamId)?.streamId === entry.streamId, `the base of stream ${entry.streamId} is its own`);
      assert(entry.fork === null, `stream ${entry.streamId} has a base, and so is not a fork`);
      for (const fork of state.forksOf(entry.streamId)) {
        assert(entry.thinned !== undefined, `compacted stream ${entry.streamId} has no fork`);
        assert(fork.startOffset >= entry.base.endOffset, `fork ${fork.streamId} starts after the base of its thinned source`);
      }
    }
    if (entry.fork !== null) forks.set(entry.fork.sourceId, (forks.get(entry.fork.sourceId) ?? 0) + 1);
  }
  assert(listed.length === visible, "every stream that is not deleted or a topic segment is listed");
  for (const entry of state.streams()) {
    assert(entry.forkCount === (forks.get(entry.streamId) ?? 0), `fork count of stream ${entry.streamId}`);
    forks.delete(entry.streamId);
  }
  assert(forks.size === 0, "the source of every fork is kept");
}

/** Takes time in proportion to the number of topic segments only. */
export function checkTopics(state: MetadataState): void {
  for (const topic of state.topics.all()) {
    const { topicId, name, status } = topic;
    assert(state.topics.byName(name) === topic && state.streamByName(name) === null, `the name of topic ${topicId} is its own`);
    const segments = [...state.topics.segmentsOf(topicId)];
    const unsealed = segments.filter(({ segment, isDeleted }) => segment.seal === null && !isDeleted);
    assert(segments.length > 0, `topic ${topicId} has a segment`);
    assert(
      unsealed.length === topic.active.length && unsealed.every(({ streamId }) => topic.active.includes(streamId)),
      `the active segments of topic ${topicId} are those without a seal`,
    );
    assert(status !== "closed" || unsealed.every(({ isClosed }) => isClosed), `closed topic ${topicId} has no open segment`);
    if (status !== "deleting") checkLayout(state, topic);
  }
}

function checkLayout(state: MetadataState, topic: TopicEntry): void {
  const { topicId, scaling, nextSegmentId } = topic;
  let next = 0;
  for (const [at, { segment }] of state.topics.activeOf(topic).entries()) {
    if (scaling === null) assert(segment.segmentId === at, `the partitions of topic ${topicId} are in order`);
    else assert(segment.lo === next && segment.hi > next, `the active ranges of topic ${topicId} have no gap or overlap at ${next}`);
    next = segment.hi;
  }
  assert(next === HASH_SPACE, `the active ranges of topic ${topicId} reach the end of the hash space`);
  for (const { segment } of state.topics.segmentsOf(topicId)) {
    const { segmentId, seal, parents } = segment;
    const label = `segment ${segmentId} of topic ${topicId}`;
    assert(segmentId < nextSegmentId && parents.every((parentId) => parentId < segmentId), `${label} has an id above those of its parents`);
    for (const childId of seal?.children ?? [])
      assert(state.topics.segment(topicId, childId)?.segment.parents.includes(segmentId) === true, `the children of ${label} outlive it`);
  }
}

/** Checks the incrementally maintained counts against a full recount. */
function checkCounts(state: MetadataState): void {
  const owned = new Map<RegistrationEntry, number>();
  const transferring = new Set<number>();
  for (const entry of state.streams()) {
    const owner = state.ownerOf(entry)?.owner;
    if (owner !== undefined && !entry.isDeleted) owned.set(owner, (owned.get(owner) ?? 0) + 1);
    if (entry.transfer !== null) transferring.add(entry.streamId);
    const forks = [...state.forksOf(entry.streamId)];
    assert(forks.length === entry.forkCount, `the forks of stream ${entry.streamId} are listed`);
    assert(
      forks.every(({ fork }) => fork?.sourceId === entry.streamId),
      `the forks of stream ${entry.streamId} are its own`,
    );
  }
  const counts = state.ownedCounts();
  assert(counts.size === owned.size, "every owner is counted, and no other registration");
  for (const [owner, count] of owned) assert(counts.get(owner) === count, `the streams of node ${owner.name.nodeId} are counted`);
  const withRetention = [...state.streams()].filter(({ settings, isDeleted }) => settings.retention !== undefined && !isDeleted);
  const indexed = new Set(state.streamIdsWithRetention());
  assert(indexed.size === withRetention.length && withRetention.every(({ streamId }) => indexed.has(streamId)), "retention is indexed");
  const listed = [...state.transferringStreams()].map(({ streamId }) => streamId);
  assert(listed.length === transferring.size && listed.every((streamId) => transferring.has(streamId)), "transfers are listed");
  checkObjectStats(state);
}

function checkObjectStats(state: MetadataState): void {
  const { levels, prepared, destroyed, oldestDestroyedIndex } = state.objectStats();
  const objects = [...state.objects()];
  const gone = objects.filter((entry) => entry.state === "destroyed").map((entry) => entry.destroyedIndex ?? 0);
  assert(destroyed === gone.length, "destroyed objects are counted");
  assert(oldestDestroyedIndex === (gone.length === 0 ? null : Math.min(...gone)), "the oldest destruction is known");
  assert(prepared === objects.filter((entry) => entry.state === "prepared").length, "prepared objects are counted");
  const live = objects.filter((entry) => entry.state === "live");
  assert(live.length === levels.reduce((sum, level) => sum + level.objects, 0), "every live object is in a level");
  for (const { level, objects: count, bytes } of levels) {
    const ofLevel = live.filter(({ summary }) => summary?.level === level);
    assert(count > 0 && ofLevel.length === count, `the objects of level ${level} are counted`);
    assert(ofLevel.reduce((sum, { summary }) => sum + (summary?.sizeBytes ?? 0), 0) === bytes, `the bytes of level ${level} are counted`);
  }
}

function checkRegistrations(state: MetadataState): void {
  const live = new Map<number, number>();
  for (const entry of state.registrations()) {
    const { nodeId, nodeEpoch } = entry.name;
    const node = state.node(nodeId);
    assert(node !== null && nodeEpoch <= node.lastEpoch, `node ${nodeId} knows its epochs`);
    assert((entry.endedAtMs !== null) === (entry.state === "ended"), `an end has a time, at ${nodeId}@${nodeEpoch}`);
    assert(entry.successor === null || state.registration(entry.successor) !== null, `the successor of ${nodeId}@${nodeEpoch} is known`);
    if (entry.fencedNumber !== null) assert(entry.fencedNumber <= entry.committedNumber, "a committed position never falls");
    if (entry.state === "live") live.set(nodeId, (live.get(nodeId) ?? 0) + 1);
  }
  for (const [nodeId, count] of live) assert(count === 1, `node ${nodeId} has one live registration`);
  const unended = new Set(state.unendedRegistrations());
  for (const entry of state.registrations()) {
    const { nodeId, nodeEpoch } = entry.name;
    assert(unended.delete(entry) === (entry.state !== "ended"), `${nodeId}@${nodeEpoch} is listed as unended exactly if it has not ended`);
  }
  assert(unended.size === 0, "every unended registration exists");
}

function checkObjects(state: MetadataState): void {
  const live = new Set<number>();
  const prepared = new Set<number>();
  const destroyed = new Set<number>();
  for (const entry of state.objects()) {
    assert(entry.objectId < state.counters.nextObjectId, `object ${entry.objectId} has an id that was given out`);
    assert((entry.destroyedIndex !== null) === (entry.state === "destroyed"), `object ${entry.objectId} is destroyed at an index`);
    assert(entry.state !== "live" || entry.summary !== null, `live object ${entry.objectId} has a summary`);
    if (entry.state === "live") live.add(entry.objectId);
    if (entry.state === "destroyed") destroyed.add(entry.objectId);
    if (entry.state === "prepared") prepared.add(entry.objectId);
    if (entry.state !== "live" || entry.summary === null) continue;
    const found = state.liveObjectsOf(entry.summary.first.streamId, entry.summary.first.offset);
    assert(found.includes(entry), `live object ${entry.objectId} is found`);
    for (const other of found) assert(other.state === "live", `object ${other.objectId} that is found is live`);
  }
  for (const entry of state.preparedObjects()) assert(prepared.delete(entry.objectId), `object ${entry.objectId} is prepared`);
  assert(prepared.size === 0, "every prepared object is known as such");
  let newest = 0;
  for (const { objectId, destroyedIndex } of state.destroyedObjects()) {
    assert(!live.has(objectId) && destroyed.delete(objectId), `object ${objectId} that may leave the store is destroyed, and not live`);
    assert(destroyedIndex !== null && destroyedIndex >= newest, `object ${objectId} is listed after those destroyed before it`);
    newest = destroyedIndex;
  }
  assert(destroyed.size === 0, "every destroyed object is known as such");
}

function checkHash(state: MetadataState): void {
  const sum = new RowSum();
  for (const key of state.rowKeys()) {
    const row = state.row(key);
    assert(row !== null, `row ${key} exists`);
    sum.add(key, encodeRowValue(row));
  }
  const kept = state.hash();
  assert(kept.rowCount === sum.rowCount, "the maintained row count matches the rows");
  assert(kept.rowSum === sum.rowSum, "the maintained sum matches the rows");
}
