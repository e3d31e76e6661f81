/**
 * The streams of one node: `StreamService` over the sessions, the engine and the metadata log.
 *
 * A delete, a trim, an expiry and a release change ownership or contents by a command. From the moment
 * it is proposed the session is frozen: requests wait, bounded, until this node has applied the outcome,
 * so that nothing is answered that the command may already have made untrue (DESIGN 4).
 */
import type { Engine } from "../../engine/engine.ts";
import type { ProducerState } from "../../engine/records/tail-state.ts";
import { WorkSlices } from "../../lib/async/time-slicer.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { isPicoError, PicoError, unavailable } from "../../lib/errors.ts";
import { type RegistrationName, sameRegistration } from "../../lib/identity/registration.ts";
import { WAITERS_MAX } from "../../lib/limits.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { type LoopFigures, LoopRecord } from "../../lib/telemetry/loop-stats.ts";
import type { Command, Outcome } from "../../metadata/commands/command.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { type AnswerGate, OPEN_GATE } from "../ownership-gate.ts";
import { checkPrecondition } from "../sessions/append-decision.ts";
import type { StreamSession } from "../sessions/session.ts";
import { notFound, SessionTable, settle } from "../sessions/session-table.ts";
import type {
  AppendRequest,
  AppendResult,
  CreateRequest,
  CreateResult,
  ListItem,
  ListRequest,
  ListResult,
  MaybePromise,
  Precondition,
  ReadPage,
  ReadRequest,
  StreamInfo,
  StreamService,
  Waiter,
  WaitOutcome,
} from "../stream-service.ts";
import { StreamCreator } from "./create.ts";
import { StreamDeadlines } from "./deadlines.ts";
import type { StreamIds } from "./id-allocator.ts";
import { StreamDepartures } from "./release.ts";

/** Between two looks for idle sessions. */
const SWEEP_MS = 10_000;

export interface StreamsComponents {
  readonly clock: Clock;
  readonly log: Logger;
  readonly metadata: Metadata;
  readonly engine: Engine;
  readonly ids: StreamIds;
  /** Whether streams of this registration are served here: this node's own, or one that it recovers under a lock. */
  readonly isOwn: (registration: RegistrationName, streamId: number) => boolean;
  /** What answers pass that tell what this node knows as an owner. @default OPEN_GATE */
  readonly gate?: AnswerGate;
  /** Whether a live node, this one or another, can do something with a stream that is nobody's. @default each can */
  readonly takesStreams?: (registration: RegistrationName) => boolean;
}

/** A stream in use on this node. */
export interface SessionFigures {
  /** Durable tail. */
  readonly nextOffset: number;
  readonly isClosed: boolean;
  /** By the database's clock; null: never expires. */
  readonly deadlineMs: number | null;
  /** Live reads that wait for records. */
  readonly waiterCount: number;
  /** By producer id, appends that are not yet durable included. */
  readonly producers: ReadonlyMap<string, ProducerState>;
}

export class Streams implements StreamService {
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #metadata: Metadata;
  readonly #engine: Engine;
  readonly #table: SessionTable;
  readonly #deadlines: StreamDeadlines;
  readonly #creator: StreamCreator;
  readonly #departures: StreamDepartures;
  readonly #sweeps: LoopRecord;
  readonly #isOwn: (registration: RegistrationName, streamId: number) => boolean;
  readonly #gate: AnswerGate;
  #waiterCount = 0;
  #sweepTimer: Timer | null = null;
  #endApplied: () => void;
  #isStopped = false;
  #isAbandoned = false;

  constructor(components: StreamsComponents) {
    const { clock, log, metadata, engine, ids, isOwn, gate = OPEN_GATE, takesStreams = () => true } = components;
    this.#clock = clock;
    this.#log = log;
    this.#metadata = metadata;
    this.#engine = engine;
    this.#isOwn = isOwn;
    this.#gate = gate;
    this.#table = new SessionTable(clock, metadata, engine, isOwn, takesStreams, gate, {
      opened: (session) => this.#deadlines.opened(session),
      waitEnded: (session) => this.#waitEnded(session),
      dropped: (session) => this.#deadlines.dropped(session),
      expire: (session) => this.#expire(session),
    });
    this.#deadlines = new StreamDeadlines({
      clock,
      log,
      metadata,
      table: this.#table,
      isOurs: (entry) => this.#isOurs(entry),
      expire: (streamId) => this.#expireById(streamId),
    });
    this.#sweeps = new LoopRecord("session_sweep", SWEEP_MS, clock);
    this.#creator = new StreamCreator({ clock, metadata, engine, table: this.#table, ids, tell: (ask) => this.#tell(ask) });
    this.#departures = new StreamDepartures({
      clock,
      log,
      metadata,
      engine,
      table: this.#table,
      takesStreams,
      deadlineMs: (streamId) => this.#deadlines.current(streamId),
      change: (session, command) => this.#change(session, command),
    });
    this.#endApplied = metadata.onApplied((commands) => this.#noteLateCommands(commands));
  }

  /** Whether the stream is in use here, so that no other node owns it. */
  isInUse(name: string): boolean {
    return this.#table.byName(name) !== undefined;
  }

  /** The stream is in use here, or will be in a moment. */
  isNeeded(streamId: number): boolean {
    return this.#table.isNeeded(streamId);
  }

  /** Keeps a stream that is not in use here from coming into use until `applied` settles. */
  withhold(streamId: number, applied: Promise<unknown>): void {
    this.#table.withhold(streamId, applied);
  }

  /** Sessions in use. */
  get sessionCount(): number {
    return this.#table.size;
  }

  get waiterCount(): number {
    return this.#waiterCount;
  }

  /** Streams whose deadlines are kept in mind here. */
  get watchedCount(): number {
    return this.#deadlines.watchedCount;
  }

  /** What this node serves of a stream now, for operators: opens nothing, is no use of it, and never waits. Null where it is not in use here. */
  inspect(streamId: number): SessionFigures | null {
    const session = this.#table.byId(streamId);
    if (session === undefined) return null;
    const { deadlineMs, isDurablyClosed, waiterCount, tail, log } = session;
    return { nextOffset: log.durableOffset, isClosed: isDurablyClosed, deadlineMs, waiterCount, producers: tail.producers };
  }

  /** When a stream expires, as far as this node knows: touches of a stream that another node owns are not among it. */
  deadlineOf(entry: StreamEntry): number | null {
    return this.#deadlines.known(entry);
  }

  get loops(): readonly LoopFigures[] {
    return [this.#deadlines.record, this.#sweeps];
  }

  /** Begins to expire and to drop idle sessions; this node's registration stands. */
  start(): void {
    this.#table.dropProvisional();
    this.#deadlines.start();
    this.#endApplied();
    this.#endApplied = this.#metadata.onApplied((commands, outcomes, proposer) => {
      this.#deadlines.noteApplied(commands, outcomes);
      if (sameRegistration(proposer, this.#metadata.registration)) this.#noteDepartures(commands, outcomes);
    });
    this.#scheduleSweep();
  }

  stop(): void {
    this.#isStopped = true;
    this.#endApplied();
    this.#deadlines.stop();
    this.#sweepTimer?.cancel();
  }

  /** Answers nothing from here on, waiting reads included: what this node knows may be untrue already (FAULTS A4). */
  abandon(): void {
    this.stop();
    this.#isAbandoned = true;
    this.endWaits();
  }

  /** Ends the reads that wait: whether what they wait for comes here cannot be told. They ask again. */
  endWaits(): void {
    for (const session of this.#table.sessions()) session.endWaits("moved");
  }

  /** Gives up streams of this node, as far as they can be within a bounded time; those that cannot stay. Rejects with the engine's failure. */
  release(streamIds: readonly number[]): Promise<void> {
    return this.#departures.release(streamIds);
  }

  /** For a graceful stop, after `abandon`: stores the deadlines of TTL streams, within a bounded time. Rejects as a proposal does. */
  storeDeadlines(): Promise<void> {
    return this.#departures.storeDeadlines();
  }

  create(request: CreateRequest): Promise<CreateResult> {
    this.#assertServes();
    return this.#creator.create(request);
  }

  append(request: AppendRequest): Promise<AppendResult> {
    return this.#use(request.name, (session) => {
      // A writer who is refused keeps the stream alive, too.
      this.#deadlines.touch(session);
      // Duplicates are refused as well: while this node cannot write, what it knows may not be durable yet.
      if (!this.#engine.isStarted) throw unavailable("this node cannot take appends yet");
      return this.#deadlines.touchUntilAnswered(session, session.append(request));
    });
  }

  async trim(name: string, offset: bigint, precondition?: Precondition): Promise<{ readonly startOffset: number }> {
    const { session, change } = await this.#use(name, (session) => {
      this.#deadlines.touch(session);
      const rejection = checkPrecondition(session, precondition);
      if (rejection !== null) return session.reject(rejection);
      const durableTail = session.log.durableOffset;
      const startOffset = offset < BigInt(durableTail) ? Number(offset) : durableTail;
      if (startOffset <= session.entry.startOffset) return { session, change: null };
      return { session, change: this.#change(session, { type: "trim_stream", streamId: session.streamId, startOffset }) };
    });
    if (change === null) return this.#tell(() => ({ startOffset: session.entry.startOffset }));
    const outcome = await change;
    if (!outcome.applied) throw outcome.code === "unknown_stream" ? notFound(name) : unavailable(`stream ${name} cannot be trimmed now`);
    return { startOffset: outcome.facts.startOffset ?? session.entry.startOffset };
  }

  async delete(name: string, precondition?: Precondition): Promise<void> {
    let outcome: Outcome;
    try {
      outcome = await this.#use(name, (session) => {
        const rejection = checkPrecondition(session, precondition);
        if (rejection !== null) return session.reject(rejection);
        return this.#change(session, { type: "delete_stream", streamId: session.streamId });
      });
    } catch (error) {
      if (!isPicoError(error, "corrupt") || precondition !== undefined) throw error;
      outcome = await this.#deleteDamaged(name, error);
    }
    if (!outcome.applied) throw outcome.code === "unknown_stream" ? notFound(name) : unavailable(`stream ${name} cannot be deleted now`);
  }

  /** What cannot be read any more, and so has no session, can still be given up. Throws `damage` where it is not this node's. */
  #deleteDamaged(name: string, damage: PicoError): Promise<Outcome> {
    const entry = this.#metadata.view.streamByName(name);
    if (entry === null || entry.isDeleted || !this.#isOurs(entry)) throw damage;
    // Another request tries to open it meanwhile.
    if (this.#table.isNeeded(entry.streamId)) throw unavailable(`stream ${name} cannot be deleted now`);
    const proposal = this.#metadata.propose({ type: "delete_stream", streamId: entry.streamId });
    this.#table.withhold(entry.streamId, proposal.outcome);
    return settle(this.#clock, proposal, name);
  }

  head(name: string): MaybePromise<StreamInfo> {
    return this.#tell(() => this.#use(name, (session) => session.info()));
  }

  read(request: ReadRequest): MaybePromise<ReadPage> {
    return this.#tell(() =>
      this.#use(request.name, (session) => {
        this.#deadlines.touch(session);
        return session.read(request);
      }),
    );
  }

  /** What this node knows, a refusal as well as an answer, once it may be told. */
  #tell<T>(ask: () => MaybePromise<T>): MaybePromise<T> {
    try {
      const answer = ask();
      if (answer instanceof Promise)
        return answer.then(
          (ready) => this.#tell(() => ready),
          (error) => this.#refuse(error),
        );
      return this.#gate.isOpen ? answer : this.#gate.whenOpen().then(() => answer);
    } catch (error) {
      return this.#refuse(error);
    }
  }

  #refuse(error: unknown): Promise<never> {
    if (this.#gate.isOpen || isPicoError(error, "unavailable")) throw error;
    return this.#gate.whenOpen().then(() => {
      throw error;
    });
  }

  #assertServes(): void {
    if (this.#isAbandoned) throw unavailable("this node is stopping");
  }

  /** Runs `run` with the session that serves `name`, at a moment when it is not frozen; at once where it is in use. */
  #use<T>(name: string, run: (session: StreamSession) => T): T | Promise<Awaited<T>>;
  #use<T>(name: string, run: (session: StreamSession) => T): unknown {
    this.#assertServes();
    const ready = this.#table.ready(name);
    if (!(ready instanceof Promise)) return run(ready);
    return ready.then((session) => {
      const isUsable = !this.#isAbandoned && session.frozen === null && this.#table.byId(session.streamId) === session;
      return isUsable ? run(session) : this.#use(name, run);
    });
  }

  async wait(streamId: number, offset: number, timeoutMs: number, signal: AbortSignal | null): Promise<WaitOutcome> {
    if (this.#isAbandoned) return "moved";
    const session = this.#table.byId(streamId) ?? (await this.#reopened(streamId));
    if (session === null) return this.#metadata.view.streamById(streamId)?.isDeleted === false ? "moved" : "deleted";
    // It may have come while the session was opened, and would wake nobody who is parked now.
    if (this.#isAbandoned) return "moved";
    const outcome = session.outcomeAt(offset);
    if (outcome !== null) return outcome;
    this.#countWaiter();
    return session.waiters.wait(offset, timeoutMs, signal, this.#clock);
  }

  park(streamId: number, waiter: Waiter): boolean {
    const session = this.#isAbandoned ? undefined : this.#table.byId(streamId);
    if (session === undefined || session.outcomeAt(waiter.offset) !== null) return false;
    this.#countWaiter();
    session.waiters.add(waiter);
    return true;
  }

  unpark(streamId: number, waiter: Waiter): void {
    this.#table.byId(streamId)?.waiters.remove(waiter);
  }

  #countWaiter(): void {
    if (this.#waiterCount >= WAITERS_MAX) throw unavailable(`${WAITERS_MAX} live reads wait on this node, which is its limit`);
    this.#waiterCount += 1;
  }

  #waitEnded(session: StreamSession): void {
    this.#waiterCount -= 1;
    session.lastUsedMs = this.#clock.monotonicMs();
    this.#deadlines.touch(session);
  }

  list(request: ListRequest): MaybePromise<ListResult> {
    if (request.isContinuation === true || !this.#hasOthers()) return this.#list(request);
    const list = () => this.#list(request);
    return this.#metadata.catchUp().then(list, list);
  }

  /** Whether another node may know of streams that this one has not heard of. */
  #hasOthers(): boolean {
    const { registration, view } = this.#metadata;
    for (const { name, state } of view.registrations()) if (state !== "ended" && !sameRegistration(name, registration)) return true;
    return false;
  }

  /** Goes on behind `items`. Any number of streams may be due and not yet removed: passing over them gives way to everything else. */
  #list(request: ListRequest, items: ListItem[] = []): MaybePromise<ListResult> {
    const slices = new WorkSlices(this.#clock);
    for (let after = request.after; ; ) {
      const entries = this.#metadata.view.listStreams(request.prefix, after, request.limit + 1);
      for (const entry of entries) {
        if (this.#deadlines.isOver(entry)) {
          const pause = slices.step(0);
          if (pause !== null) return pause.then(() => this.#list({ ...request, after: entry.name }, items));
          continue;
        }
        if (items.length === request.limit) return { items, hasMore: true };
        items.push(this.#item(entry));
      }
      const last = entries.at(-1);
      if (last === undefined || entries.length <= request.limit) return { items, hasMore: false };
      after = last.name;
    }
  }

  /** What only an owner knows is left out where another node may know better. */
  #item(entry: StreamEntry): ListItem {
    const session = this.#gate.isOpen ? this.#table.byId(entry.streamId) : undefined;
    return {
      name: entry.name,
      settings: entry.settings,
      isClosed: session?.isDurablyClosed ?? entry.isClosed,
      startOffset: session === undefined ? null : session.entry.startOffset,
      nextOffset: session === undefined ? null : session.log.durableOffset,
    };
  }

  /** The session of a stream that a reader was just told of and that was dropped since. */
  async #reopened(streamId: number): Promise<StreamSession | null> {
    const entry = this.#metadata.view.streamById(streamId);
    if (entry === null || entry.isDeleted) return null;
    const session = await this.#table.ready(entry.name);
    return session.streamId === streamId ? session : null;
  }

  #isOurs(entry: StreamEntry): boolean {
    const ownership = this.#metadata.view.ownerOf(entry);
    return ownership !== null && this.#isOwn(ownership.owner.name, entry.streamId);
  }

  /**
   * Proposes a command that may take the stream away or change what is read of it, with the session
   * frozen until the outcome is applied here, however long that takes; the caller waits a bounded time.
   */
  #change(session: StreamSession, command: Command): Promise<Outcome> {
    const proposal = this.#metadata.propose(command);
    const frozen = proposal.outcome.then(
      () => this.#refresh(session),
      (error: unknown) => {
        // Certainly not in the log: nothing changed. Else the outcome is open, and the session stays frozen for good.
        if (isPicoError(error, "unavailable")) this.#refresh(session);
        else return new Promise<void>(() => {});
      },
    );
    void frozen.then(() => {
      if (session.frozen === frozen) session.frozen = null;
    });
    session.frozen = frozen;
    return settle(this.#clock, proposal, session.entry.name);
  }

  /** Takes over what the view says of the stream now. */
  #refresh(session: StreamSession): void {
    const entry = this.#metadata.view.streamById(session.streamId);
    if (entry !== null && !entry.isDeleted && this.#isOurs(entry)) {
      session.entry = entry;
      return;
    }
    this.#table.remove(session, entry === null || entry.isDeleted ? "deleted" : "moved");
    this.#deadlines.forget(session.streamId);
  }

  /**
   * Before the start, reads may be served from a former life that is not fenced yet. A delete, trim, release or end that it had
   * sent before it died still takes effect, and no request here waits for that outcome.
   */
  #noteLateCommands(commands: readonly Command[]): void {
    for (const command of commands) {
      if (command.type === "end") {
        const isInherited = command.heir !== null && sameRegistration(command.heir, this.#metadata.registration);
        if (!isInherited) for (const session of this.#table.sessions()) this.#refresh(session);
      } else if ("streamId" in command) {
        const session = this.#table.byId(command.streamId);
        if (session !== undefined) this.#refresh(session);
      }
    }
  }

  /** Releases and hand-overs by this node: what it knows of a stream is untrue as soon as another node goes on with it. */
  #noteDepartures(commands: readonly Command[], outcomes: readonly Outcome[]): void {
    for (const [at, command] of commands.entries()) {
      if ((command.type !== "release_stream" && command.type !== "hand_over_stream") || outcomes[at]?.applied !== true) continue;
      const { streamId } = command;
      const session = this.#table.byId(streamId);
      if (session !== undefined) this.#table.remove(session, "moved");
      this.#deadlines.forget(streamId);
      this.#engine.forgetLog(streamId);
    }
  }

  async #expireById(streamId: number): Promise<void> {
    const session = this.#table.byId(streamId);
    if (session !== undefined) {
      await this.#expire(session);
      return;
    }
    const deadlineMs = this.#deadlines.current(streamId);
    // One that is being opened is asked once it is, and one that may leave this node meanwhile once that is known.
    if (deadlineMs === null || this.#table.isNeeded(streamId) || this.#table.isWithheld(streamId)) return;
    const { outcome } = this.#metadata.propose({ type: "expire_stream", streamId, deadlineMs });
    this.#table.withhold(streamId, outcome);
    await outcome.catch((error) => this.#log.debug("a stream that is due could not be removed", { streamId, error }));
  }

  /** True: by the database's time it is not due. */
  async #expire(session: StreamSession): Promise<boolean> {
    if (session.frozen !== null) {
      await session.frozen;
      return false;
    }
    const { deadlineMs } = session;
    if (deadlineMs === null) return true;
    try {
      const outcome = await this.#change(session, { type: "expire_stream", streamId: session.streamId, deadlineMs });
      if (outcome.applied || outcome.code !== "not_due") return false;
      // What apply goes by may be later than what this session began with: its owner before may have ended since.
      session.deadlineMs = Math.max(deadlineMs, this.#metadata.view.unownedDeadlineMs(session.entry) ?? 0);
      return true;
    } catch (error) {
      if (!(error instanceof PicoError)) throw error;
      this.#log.debug("a stream that is due could not be removed", { stream: session.entry.name, error });
      return false;
    }
  }

  #scheduleSweep(): void {
    if (this.#isStopped) return;
    this.#sweepTimer = this.#clock.schedule(SWEEP_MS, () => {
      this.#table.sweep();
      this.#sweeps.succeeded();
      this.#scheduleSweep();
    });
  }
}
