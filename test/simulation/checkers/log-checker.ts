/**
 * Applies the command log from its first row with the real `apply`, independently of the nodes. This gives the reference state
 * that nodes and snapshots must match, and a record of when each stream existed.
 *
 * At each row it checks the state's invariants, that committed objects are in the store, and that no id is reused. At each
 * snapshot it checks that the rows equal the state at that index. `store-checker.ts` checks creates and deletes in the store.
 */

import type { RegistrationName } from "../../../src/domain/identity/registration.ts";
import type { LogRow, SnapshotWrite } from "../../../src/io/sql/sql-store.ts";
import { apply } from "../../../src/metadata/apply/apply.ts";
import type { Command, Outcome } from "../../../src/metadata/commands/command.ts";
import { decodeBatch } from "../../../src/metadata/commands/command-format.ts";
import { objectKey } from "../../../src/metadata/state/entries.ts";
import { type HashedRows, RowSum } from "../../../src/metadata/state/state-hash.ts";
import { MetadataState } from "../../../src/metadata/tables/state.ts";
import { checkInvariants, checkTopics } from "../../support/state-invariants.ts";
import type { SimService } from "../backends/service-link.ts";
import type { SimBucket } from "../backends/sim-bucket.ts";
import type { SimDatabase } from "../backends/sim-database.ts";
import type { DatabaseTime, StreamHistory, StreamIncarnation } from "../model/stream-history.ts";
import type { TopicHistory } from "../model/topics/topic-history.ts";
import { isDeletableHiddenStream, isHiddenStream } from "../scenario/hidden-streams.ts";
import { PAYLOAD_PREFIX } from "../scenario/payload-options.ts";
import { TOPIC_PREFIX } from "../scenario/topic-options.ts";
import type { World } from "../world/world.ts";
import { ClusterWatch } from "./cluster-watch.ts";
import { FenceChecker } from "./fence-checker.ts";
import { type Laggard, StoreChecker } from "./store-checker.ts";

const INVARIANTS_EVERY_ROWS = 4;
/** The interval between invariant checks grows by `INVARIANTS_EVERY_ROWS` after each stretch of this many rows. */
const INVARIANTS_STRETCH_ROWS = 32;

export class LogChecker implements StreamHistory {
  #state = new MetadataState();
  /** Every row from the first on. */
  #rows: LogRow[] = [];
  /** The database was lost. The index of the next row shows how much of the log was restored. */
  #isLost = false;
  /**
   * The rows written since the first restore, by row id. An interrupted restore's writes to the mirror may arrive after the
   * next restore has read the mirror and written its own rows. A third restore then finds the first one's rows and continues
   * from them.
   */
  readonly #restoredRows = new Map<string, LogRow>();
  #wasRestored = false;
  readonly #hashes = new Map<number, HashedRows>();
  readonly #incarnations = new Map<number, StreamIncarnation>();
  readonly #incarnationsOf = new Map<string, StreamIncarnation[]>();
  /** The streams of payloads and the hidden ones that may be deleted. They have no incarnations. */
  readonly #unmodelledStreamIds = new Set<number>();
  readonly store: StoreChecker;
  readonly cluster: ClusterWatch;
  readonly fences: FenceChecker;
  /** Called when a node has acquired a stream. */
  onAcquired: (streamId: number, by: RegistrationName) => void = () => {};
  /** Called for each applied command, with the time of its row. */
  onApplied: (command: Command, outcome: Outcome, atMs: number) => void = () => {};
  /** The indexes of the rows that created and removed each stream. */
  readonly #incarnationIndexes = new Map<number, { readonly created: number; readonly removed: number | null }>();

  constructor(
    private readonly world: World,
    private readonly database: SimDatabase,
    private readonly bucket: SimBucket,
    private readonly clusterId: string,
    service: SimService,
    private readonly topics: TopicHistory,
  ) {
    database.onRow = (row, isFromDeadProcess) => this.#follow(row, isFromDeadProcess);
    database.onLost = () => {
      this.#isLost = true;
    };
    database.onBeat = (beat) => {
      this.store.noteBeat(beat);
      this.fences.noteHeartbeat(beat.registration, beat.counter);
      this.fences.notePresence(beat);
      this.cluster.noteBeat(beat);
    };
    database.onFence = (victim) => this.fences.checkFence(this.state, victim);
    database.onSnapshot = (write) => this.#checkSnapshot(write);
    this.store = new StoreChecker(world, bucket, clusterId, this.state);
    this.cluster = new ClusterWatch(world);
    this.fences = new FenceChecker(world, service);
  }

  get state(): MetadataState {
    return this.#state;
  }

  incarnation(streamId: number): StreamIncarnation | null {
    return this.#incarnations.get(streamId) ?? null;
  }

  incarnationsOf(name: string): readonly StreamIncarnation[] {
    return this.#incarnationsOf.get(name) ?? [];
  }

  incarnations(): Iterable<StreamIncarnation> {
    return this.#incarnations.values();
  }

  databaseNow(): DatabaseTime {
    return this.#databaseTime(this.database.nowMs());
  }

  /** Checks that a state at `index` equals the reference state. */
  checkHash(who: string, index: number, hash: HashedRows): void {
    const reference = this.#hashes.get(index);
    this.world.check(
      reference !== undefined && reference.rowSum === hash.rowSum && reference.rowCount === hash.rowCount,
      () => `${who}: the state at index ${index} differs from the reference state`,
    );
  }

  /** Sets the live node that lags behind the log, if there is one. */
  set laggard(laggard: Laggard | null) {
    this.store.laggard = laggard;
  }

  /** Like `checkHash`, given only the row sum as 16 hex digits. */
  checkSum(who: string, index: number, sum: string): void {
    const reference = this.#hashes.get(index)?.rowSum.toString(16).padStart(16, "0");
    this.world.check(reference === sum, () => `${who} at index ${index} has the hash ${sum} instead of ${reference}`);
  }

  /** Checks that every live object is in the store. */
  checkLiveObjects(): void {
    for (const entry of this.state.objects()) if (entry.state === "live") this.#checkStored(entry.objectId);
  }

  /** Checks that graceful stops left no registration to recover. */
  checkAllEnded(): void {
    for (const entry of this.state.registrations()) {
      const { nodeId, nodeEpoch } = entry.name;
      this.world.check(entry.state === "ended", () => `registration ${nodeId}@${nodeEpoch} is ${entry.state} after a graceful stop`);
    }
  }

  /** Rewinds to a restored log. The rows up to `index` must have existed before the loss, and all later rows are discarded. */
  #rewind(index: number): void {
    const { world } = this;
    const rows = this.#rows.slice(0, index);
    for (const { index: at, rowId } of this.database.statements.readLog(0, index).rows) {
      if (at > index) break;
      const known = this.#rows[at - 1]?.rowId === rowId ? this.#rows[at - 1] : this.#restoredRows.get(rowId);
      if (known?.index !== at) throw world.failed(`log row ${at} differs after the restore`);
      rows[at - 1] = known;
    }
    world.check(rows.length === index, () => `the log was restored up to ${index}, but never went beyond ${rows.length}`);
    world.trace.note(`the log continues after ${index}, ${this.#rows.length - index} rows are lost`);
    if (this.#rows.length > index) world.trace.count("restore lost rows");
    this.#wasRestored = true;
    for (const incarnation of this.#incarnations.values()) this.#forgetBeyond(incarnation, index);
    this.#rows = rows;
    this.#state = new MetadataState();
    const gone: number[] = [];
    for (const row of this.#rows) {
      const { commands, version } = decodeBatch(row.payload, `log row ${row.index}`);
      const outcomes = apply(this.#state, { ...row, version, commands });
      this.#hashes.set(row.index, this.#state.hash());
      commands.forEach((command, at) => {
        if (command.type === "remove_objects" && outcomes[at]?.applied) gone.push(...command.objectIds);
      });
    }
    this.store.rewind(this.#state, gone);
    this.topics.rewind(this.#state);
    for (const row of rows) this.store.noteRow(row.index, row.rowId);
    for (const at of [...this.#hashes.keys()]) if (at > index) this.#hashes.delete(at);
  }

  #forgetBeyond(incarnation: StreamIncarnation, index: number): void {
    const { created, removed } = this.#incarnationIndexes.get(incarnation.streamId) ?? { created: 0, removed: null };
    this.world.check(created <= index, () => `${incarnation.name} was created by a command that the restore lost`);
    if (removed === null || removed <= index) return;
    incarnation.removedMs = null;
    incarnation.expiredAt = null;
    this.#incarnationIndexes.set(incarnation.streamId, { created, removed: null });
  }

  #follow(row: LogRow, isFromDeadProcess: boolean): void {
    if (this.#isLost) {
      this.#isLost = false;
      this.#rewind(row.index - 1);
    }
    this.#rows.push(row);
    if (this.#wasRestored) this.#restoredRows.set(row.rowId, row);
    const { state, world } = this;
    world.check(row.index === state.appliedIndex + 1, () => `log row ${row.index} follows row ${state.appliedIndex}`);
    const { commands, version } = decodeBatch(row.payload, `log row ${row.index}`);
    const outcomes = apply(state, { ...row, version, commands });
    this.#hashes.set(row.index, state.hash());
    this.store.noteRow(row.index, row.rowId);
    // Hashes are compared at every index. The invariant check runs less often because it walks the whole state, which grows with the log.
    if (row.index % (INVARIANTS_EVERY_ROWS * Math.ceil(row.index / INVARIANTS_STRETCH_ROWS)) === 0) checkInvariants(state);
    else checkTopics(state);
    commands.forEach((command, at) => {
      const outcome = outcomes[at];
      if (outcome === undefined) throw world.failed(`log row ${row.index} has no outcome for command ${at}`);
      else this.#note(command, outcome, row, isFromDeadProcess);
    });
    this.topics.noteRow(state);
  }

  #note(command: Command, outcome: Outcome, row: LogRow, isFromDeadProcess: boolean): void {
    const { trace } = this.world;
    trace.count(outcome.applied ? `command ${command.type}` : `rejected ${command.type} ${outcome.code}`);
    trace.note(
      `log ${row.index} ${command.type} ${"streamId" in command ? command.streamId : ""} ${outcome.applied ? "applied" : outcome.code}`,
    );
    if (command.type === "acquire_stream" && !outcome.applied && outcome.code === "expired")
      this.#removed(command.streamId, this.#databaseTime(row.atMs));
    if (!outcome.applied) return;
    this.cluster.noteCommand(this.state, command, row.proposer);
    this.topics.noteApplied(command);
    if (command.type === "register" || command.type === "end")
      for (const incarnation of this.#incarnations.values()) incarnation.isRemovalUnseen = false;
    switch (command.type) {
      case "register":
        this.fences.noteHeartbeat(command.node, 0);
        break;
      case "acquire_stream":
        this.onAcquired(command.streamId, row.proposer);
        break;
      case "hand_over_stream":
        this.onAcquired(command.streamId, command.to);
        break;
      case "create_stream":
        // A stream that is to be grown belongs to the topics' history from the start.
        if (command.name.startsWith(PAYLOAD_PREFIX) || isDeletableHiddenStream(command.name))
          this.#unmodelledStreamIds.add(command.streamId);
        else if (!command.name.startsWith(TOPIC_PREFIX) && !isHiddenStream(command.name))
          this.#created(command, this.#databaseTime(row.atMs));
        break;
      case "delete_stream":
        if (!this.#unmodelledStreamIds.has(command.streamId)) this.#removed(command.streamId, null, isFromDeadProcess);
        break;
      case "expire_stream":
        if (!this.#unmodelledStreamIds.has(command.streamId)) this.#removed(command.streamId, this.#databaseTime(row.atMs));
        break;
      case "commit":
        this.store.noteCommit(command.wal, command.to, row.index);
        for (const object of command.objects) this.#checkStored(object.objectId);
        break;
      case "clean_streams":
      case "thin_streams":
        for (const object of command.objects) this.#checkStored(object.objectId);
        break;
      case "merge_objects":
        this.store.noteMerge(command.inputs, command.outputs);
        for (const object of command.outputs) this.#checkStored(object.objectId);
        break;
      case "end":
        this.store.noteEnd(command.victim, row.index);
        break;
      case "remove_objects":
        this.store.noteRemoved(command.objectIds);
        break;
      default:
    }
    this.onApplied(command, outcome, row.atMs);
  }

  #created(command: Extract<Command, { type: "create_stream" }>, createdAt: DatabaseTime): void {
    const { streamId, name } = command;
    this.world.check(!this.#incarnations.has(streamId), () => `stream id ${streamId} was created twice`);
    const incarnations = this.#incarnationsOf.get(name) ?? [];
    const last = incarnations[incarnations.length - 1];
    this.world.check(last === undefined || last.removedMs !== null, () => `${name} was created while it already exists`);
    const incarnation: StreamIncarnation = {
      streamId,
      name,
      settings: command.settings,
      fork: command.fork,
      isCreatedClosed: command.isClosed,
      createdMs: this.world.nowMs,
      createdAt,
      removedMs: null,
      isRemovalUnseen: false,
      expiredAt: null,
    };
    this.#incarnations.set(streamId, incarnation);
    this.#incarnationIndexes.set(streamId, { created: this.#rows.length, removed: null });
    this.#incarnationsOf.set(name, [...incarnations, incarnation]);
  }

  #databaseTime(atMs: number): DatabaseTime {
    return { atMs, setBackMs: this.database.setBackMs };
  }

  #removed(streamId: number, expiredAt: DatabaseTime | null, isUnseen = false): void {
    const incarnation = this.#incarnations.get(streamId);
    if (incarnation === undefined || incarnation.removedMs !== null)
      throw this.world.failed(`stream ${streamId} was removed, but does not exist`);
    incarnation.removedMs = this.world.nowMs;
    incarnation.isRemovalUnseen = isUnseen;
    this.#incarnationIndexes.set(streamId, { created: this.#incarnationIndexes.get(streamId)?.created ?? 0, removed: this.#rows.length });
    incarnation.expiredAt = expiredAt;
  }

  #checkStored(objectId: number): void {
    const entry = this.state.object(objectId);
    this.world.check(!this.store.isGone(objectId), () => `object ${objectId} was removed and is committed again`);
    this.world.check(
      entry !== null && this.bucket.peek(objectKey(this.clusterId, entry)) !== null,
      () => `object ${objectId} is committed but not in the store`,
    );
  }

  #checkSnapshot(write: SnapshotWrite): void {
    const { head } = write;
    this.checkHash("the snapshot's head", head.index, head);
    const stored = new RowSum();
    this.database.statements.readSnapshot((rows) => {
      for (const row of rows) stored.add(row.key, row.value);
    });
    this.checkHash("the stored snapshot", head.index, stored);
    this.world.trace.count("snapshot");
  }
}
