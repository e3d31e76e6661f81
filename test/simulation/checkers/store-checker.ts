/**
 * Checks the bucket against the reference state. Each delete needs a command that allows it and a marker that covers that
 * command. Each marker must match the log. Once the store has settled, every key must be accounted for.
 */

import { formatRegistration, type RegistrationName } from "../../../src/domain/identity/registration.ts";
import { decodeMarker, parseMarkerKey, type StoreMarker } from "../../../src/engine/gc/markers.ts";
import { LATE_WRITE_MS } from "../../../src/engine/gc/plan.ts";
import { COMPRESSION_VERSION, decodeFooter } from "../../../src/engine/objects/format.ts";
import { isTombstone } from "../../../src/engine/wal/segment-format.ts";
import type { Heartbeat } from "../../../src/io/sql/sql-store.ts";
import { DEDICATED_LEVEL, type ObjectSummary } from "../../../src/metadata/commands/command.ts";
import { supports } from "../../../src/metadata/commands/features.ts";
import { objectKey, parseObjectKey } from "../../../src/metadata/state/entries.ts";
import { findKeptOrphan, listKeptRemains } from "../../../src/metadata/state/kept-remains.ts";
import type { MetadataState } from "../../../src/metadata/tables/state.ts";
import { FIRST_MARKER_INDEX, FIRST_MARKER_ROW_ID } from "../../../src/node/consistency/first-marker.ts";
import type { SimBucket } from "../backends/sim-bucket.ts";
import type { World } from "../world/world.ts";
import type { PayloadChecker } from "./payload-checker.ts";

/** The node id of the stand-in peer in `actors/lagging-peer.ts`. */
export const LAGGING_PEER_ID = 77;

/** A live node, and the applied index that it has reported. */
export interface Laggard {
  readonly name: string;
  readonly appliedIndex: number;
}

/** Garbage collection must wait for a node whose heartbeats are at most this far apart, regardless of when it polled them. */
const BEATING_MS = 50_000;
/** A conservative count of the heartbeats that a node sends in that time. */
const BEATS_MISSED_MAX = 45;

/** The heartbeats of a registration. */
interface Beats {
  /** True time at which the last gap longer than `BEATING_MS` ended, or null if there was no such gap. */
  sinceMs: number | null;
  lastMs: number;
  counter: number;
  appliedIndex: number;
}

interface CommitMark {
  readonly to: number;
  readonly index: number;
}

export class StoreChecker {
  /** A live node whose view may still refer to objects that have since been destroyed. */
  laggard: Laggard | null = null;
  /** A lone node that is short of space deletes objects before its own next heartbeat, which then says nothing about its view. */
  promptDeleterId: number | null = null;
  /** Null in a run without payloads. */
  payloads: PayloadChecker | null = null;
  /** Takes its place in a run whose only payloads are those of jobs. */
  onPayloadDelete: ((key: string) => void) | null = null;
  readonly #beats = new Map<string, Beats>();
  readonly #rowIds = new Map<number, string>([[FIRST_MARKER_INDEX, FIRST_MARKER_ROW_ID]]);
  readonly #commits = new Map<string, CommitMark[]>();
  readonly #ends = new Map<string, { readonly index: number; readonly trueMs: number }>();
  readonly #gone = new Set<number>();
  /** The ids of the data objects with the version that allows compression. */
  readonly #newObjects = new Set<number>();
  #highest: StoreMarker | null = null;
  /** Objects from commands that a restore lost. They remain in the store as orphans. */
  readonly #lost = new Set<number>();
  /** Objects that a restored state had as prepared or destroyed. They become orphans if the restore keeps those. */
  readonly #unneededAtRestore = new Set<number>();
  #state: MetadataState;

  constructor(
    private readonly world: World,
    private readonly bucket: SimBucket,
    private readonly clusterId: string,
    state: MetadataState,
  ) {
    this.#state = state;
    bucket.onCreate = (key, bytes) => this.#checkCreate(key, bytes);
    bucket.onExists = (key, bytes, stored) => {
      const isSegment = key.startsWith(`${clusterId}/wal/`) && !isTombstone(bytes);
      if (isSegment && isTombstone(stored)) world.trace.count("zombie rejected by a tombstone");
    };
    bucket.onDelete = (key, bytes) => this.#checkDelete(key, bytes);
    bucket.onReuse = (key, bytes) => {
      // A delayed tombstone create, at a number where a void segment was written and deleted in the meantime.
      if (isTombstone(bytes)) return;
      // A delayed mirror chunk that a snapshot has since replaced. It holds a different range of the same log.
      if (key.startsWith(`${clusterId}/mirror/log/`)) return;
      throw world.failed(`key ${key} was created, deleted, and created again with different bytes`);
    };
  }

  private get state(): MetadataState {
    return this.#state;
  }

  /** Continues from a restored state. `gone` lists the objects that are already removed in that state. */
  rewind(state: MetadataState, gone: readonly number[]): void {
    const index = state.appliedIndex;
    const marked = this.#highest?.index ?? 0;
    this.world.check(marked <= index, () => `the log was restored up to ${index}, but a marker in the store is at ${marked}`);
    for (const { objectId } of this.#state.objects()) if (state.object(objectId) === null) this.#lost.add(objectId);
    for (const entry of state.objects()) if (entry.state !== "live") this.#unneededAtRestore.add(entry.objectId);
    this.#state = state;
    for (const at of [...this.#rowIds.keys()]) if (at > index) this.#rowIds.delete(at);
    for (const [name, marks] of this.#commits) {
      this.#commits.set(
        name,
        marks.filter((mark) => mark.index <= index),
      );
    }
    for (const [name, end] of this.#ends) if (end.index > index) this.#ends.delete(name);
    this.#gone.clear();
    this.noteRemoved(gone);
  }

  /** Whether the key is that of a data object which a restore has left as an orphan, and which the cluster keeps. */
  isKeptOrphanOfRestore(key: string): boolean {
    const objectId = parseObjectKey(this.clusterId, key)?.objectId;
    if (objectId === undefined || this.state.object(objectId)?.state === "live") return false;
    const isOrphan = this.#lost.has(objectId) || this.#unneededAtRestore.has(objectId);
    return isOrphan && findKeptOrphan(listKeptRemains(this.state), objectId) !== null;
  }

  noteRow(index: number, rowId: string): void {
    this.#rowIds.set(index, rowId);
  }

  /** Records a heartbeat. Heartbeats can arrive out of order, so the recorded values never decrease. */
  noteBeat({ registration, counter, appliedIndex }: Omit<Heartbeat, "isMarked">): void {
    const { nowMs } = this.world;
    const name = formatRegistration(registration);
    const beats = this.#beats.get(name) ?? { sinceMs: counter <= BEATS_MISSED_MAX ? null : nowMs, lastMs: nowMs, counter: 0, appliedIndex };
    // An overtaken heartbeat does not advance the counter, so no node observes it.
    if (counter < beats.counter) return;
    beats.counter = counter;
    if (nowMs - beats.lastMs > BEATING_MS) beats.sinceMs = nowMs;
    beats.lastMs = nowMs;
    beats.appliedIndex = Math.max(beats.appliedIndex, appliedIndex);
    this.#beats.set(name, beats);
  }

  /** Call it when all clocks skip ahead. To the nodes, that is a gap in every registration's heartbeats. */
  noteSkip(): void {
    for (const beats of this.#beats.values()) beats.sinceMs = this.world.nowMs;
  }

  noteCommit(wal: RegistrationName, to: number, index: number): void {
    const key = formatRegistration(wal);
    const marks = this.#commits.get(key) ?? [];
    marks.push({ to, index });
    this.#commits.set(key, marks);
  }

  noteEnd(victim: RegistrationName, index: number): void {
    // The stand-in peer writes no WAL.
    if (victim.nodeId === LAGGING_PEER_ID) return;
    this.#ends.set(formatRegistration(victim), { index, trueMs: this.world.nowMs });
  }

  noteMerge(inputs: readonly number[], outputs: readonly ObjectSummary[]): void {
    const { trace } = this.world;
    const dedicatedCount = outputs.filter(({ level }) => level === DEDICATED_LEVEL).length;
    if (dedicatedCount > 0 && dedicatedCount < outputs.length) trace.count("merge into dedicated and shared objects");
    if (inputs.every((objectId) => this.state.object(objectId)?.summary?.level === DEDICATED_LEVEL)) {
      if (outputs.length === 0) trace.count("dedicated objects destroyed whole");
      else trace.count(inputs.length === 1 ? "dedicated object rewritten" : "dedicated objects gathered");
    }
    if (new Set(inputs.map((objectId) => this.#newObjects.has(objectId))).size > 1) this.world.trace.count("merge of old and new objects");
  }

  noteRemoved(objectIds: readonly number[]): void {
    for (const objectId of objectIds) this.#gone.add(objectId);
  }

  isGone(objectId: number): boolean {
    return this.#gone.has(objectId);
  }

  /** Describes the remaining cleanup. Returns null once every listed object is live and ended registrations have only tombstones left. */
  get unsettled(): string | null {
    const lastEndMs = Math.max(0, ...[...this.#ends.values()].map(({ trueMs }) => trueMs));
    if (this.world.nowMs < lastEndMs + LATE_WRITE_MS) return "a write from an ended registration may still arrive";
    const { prepared, destroyed } = this.state.objectStats();
    if (prepared > 0 || destroyed > 0) return `${prepared} prepared and ${destroyed} destroyed objects are listed`;
    return this.#leftoverSegment();
  }

  /** Checks a settled store: every live object exists, and every key is accounted for. */
  checkSettled(): void {
    const { world, bucket, state } = this;
    for (const entry of state.objects()) {
      if (entry.state !== "live") continue;
      const key = objectKey(this.clusterId, entry);
      world.check(bucket.peek(key) !== null, () => `${key} is live but not in the store`);
    }
    for (const key of bucket.keys()) {
      const [, kind, , objectId] = key.split("/");
      if (kind === "data") {
        const entry = state.object(Number(objectId));
        const isKnown = (entry !== null && objectKey(this.clusterId, entry) === key) || this.#lost.has(Number(objectId));
        world.check(isKnown || this.isKeptOrphanOfRestore(key), () => `${key} is in the store, but unknown to the metadata`);
      }
    }
    const leftover = this.#leftoverSegment();
    world.check(leftover === null, () => `${leftover} remains after its registration ended`);
    world.trace.count("store settled");
  }

  #leftoverSegment(): string | null {
    for (const key of this.bucket.keys()) {
      const [, kind, nodeId, nodeEpoch] = key.split("/");
      if (kind !== "wal") continue;
      const entry = this.state.registration({ nodeId: Number(nodeId), nodeEpoch: Number(nodeEpoch) });
      const bytes = this.bucket.peek(key);
      if (entry?.state === "ended" && bytes !== null && !isTombstone(bytes)) return key;
    }
    return null;
  }

  #checkCreate(key: string, bytes: Uint8Array): void {
    if (key.startsWith(`${this.clusterId}/payloads/`)) this.payloads?.noteCreate(key);
    if (key.startsWith(`${this.clusterId}/data/`)) this.#checkVersion(key, bytes);
    const index = parseMarkerKey(this.clusterId, key);
    if (index === null) return;
    const marker = decodeMarker(bytes, this.clusterId, index);
    this.world.check(this.#rowIds.get(index) === marker.rowId, () => `${key} names row ${marker.rowId}, which the log does not hold there`);
    const identity = this.#highest?.clusterIdentity ?? marker.clusterIdentity;
    this.world.check(identity === marker.clusterIdentity, () => `${key} belongs to another database`);
    if (this.#highest === null || index > this.#highest.index) this.#highest = marker;
    this.world.trace.count("store marker");
  }

  #checkVersion(key: string, bytes: Uint8Array): void {
    const { version, objectId } = decodeFooter(bytes, key).footer;
    if (version < COMPRESSION_VERSION) return;
    this.#newObjects.add(objectId);
    // A write may arrive after a restore has lost the commands that allowed it.
    const isAllowed = supports(this.state, "compression") || this.#lost.has(objectId);
    this.world.check(isAllowed, () => `${key} has version ${version}, but older nodes can still register`);
  }

  #checkDelete(key: string, bytes: Uint8Array): void {
    const [cluster, kind, third, fourth, fifth] = key.split("/");
    this.world.check(cluster === this.clusterId, () => `${key} was deleted, but belongs to another cluster`);
    this.world.trace.count(`deleted ${kind}`);
    if (kind === "wal") this.#checkTrim(key, { nodeId: Number(third), nodeEpoch: Number(fourth) }, Number(fifth), bytes);
    else if (kind === "data") this.#checkObjectDelete(key, Number(fourth));
    else if (kind === "marker") this.#checkMarkerDelete(key, Number(third));
    else if (kind === "payloads" && this.payloads !== null) this.payloads.checkDelete(key);
    else if (kind === "payloads" && this.onPayloadDelete !== null) this.onPayloadDelete(key);
    else if (kind !== "mirror" && kind !== "probe") throw this.world.failed(`${key} was deleted, but is not a known kind of key`);
  }

  #checkTrim(key: string, registration: RegistrationName, number: number, bytes: Uint8Array): void {
    const entry = this.state.registration(registration);
    this.world.check(entry !== null, () => `${key} was trimmed, but its registration is unknown`);
    if (entry === null) return;
    this.world.check(!isTombstone(bytes), () => `the tombstone ${key} was deleted`);
    // Segments above the tombstone of an ended registration are permanently void.
    this.world.check(
      entry.state === "ended" || number <= entry.committedNumber,
      () => `${key} was trimmed above the committed position ${entry.committedNumber}`,
    );
    // Recovery replays from the position at the fence. A trim up to that position may have been sent before the fence and arrive after it.
    const isNeeded = entry.state === "fenced" && number > (entry.fencedNumber ?? 0);
    this.world.check(!isNeeded, () => `${key} was trimmed between the fence and the end of its registration`);
    const name = formatRegistration(registration);
    const commit = this.#commits.get(name)?.find(({ to }) => to >= number);
    this.#checkMarked(key, commit?.index ?? this.#ends.get(name)?.index ?? 0);
  }

  #checkObjectDelete(key: string, objectId: number): void {
    const entry = this.state.object(objectId);
    // Only the registration that prepared an object can commit it.
    const isOrphan = entry?.state === "prepared" && this.state.registration(entry.preparedBy)?.state !== "live";
    const isAllowed = entry === null ? this.#gone.has(objectId) : entry.state === "destroyed" || isOrphan;
    this.world.check(isAllowed, () => `${key} was deleted, but no command destroyed it`);
    const index = entry?.destroyedIndex ?? 0;
    this.#checkMarked(key, index);
    this.#checkAppliedByBeating(key, index);
    const { laggard } = this;
    this.world.check(
      laggard === null || laggard.appliedIndex >= index,
      () => `${key}, destroyed at ${index}, was deleted, but ${laggard?.name} has applied no more than ${laggard?.appliedIndex}`,
    );
  }

  /** A node may still read an object until it has applied the command that destroyed it. */
  #checkAppliedByBeating(key: string, index: number): void {
    const { nowMs } = this.world;
    for (const { name, state } of this.state.registrations()) {
      if (name.nodeId === this.promptDeleterId) continue;
      const beats = this.#beats.get(formatRegistration(name));
      // Garbage collection may have polled during a heartbeat gap, long before its delete takes effect.
      const wasSilent = beats !== undefined && beats.sinceMs !== null && nowMs - beats.sinceMs < LATE_WRITE_MS * 2;
      const isBeating = beats !== undefined && nowMs - beats.lastMs < BEATING_MS && !wasSilent;
      this.world.check(
        state !== "live" || !isBeating || beats.appliedIndex >= index,
        () => `${key}, destroyed at ${index}, was deleted, but ${formatRegistration(name)} has applied no more than ${beats?.appliedIndex}`,
      );
    }
  }

  #checkMarkerDelete(key: string, index: number): void {
    this.world.check(index < (this.#highest?.index ?? 0), () => `${key} was deleted, but no higher marker is in the store`);
  }

  /** Checks that a marker covers the command at `index`, which allows the delete. */
  #checkMarked(key: string, index: number): void {
    const marked = this.#highest?.index ?? 0;
    this.world.check(marked >= index, () => `${key} was deleted by a command at ${index}, but the highest marker is ${marked}`);
  }
}
