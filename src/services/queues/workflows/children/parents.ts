/**
 * The parent's side of child jobs. A parent makes a call, which is a record in its steps that lists the children it has sent, and then
 * sleeps. This class does four things:
 *
 * 1. It stores the call (`storeCall`).
 * 2. It tracks the call while it is open, which means that some child has not ended, by polling the children's queue (`noteCalls`).
 * 3. It copies each child's end into the parent's steps, and wakes the parent after the last (`#storeEnds`).
 * 4. If the parent ends first, it cancels the children (`cancelChildren`).
 *
 * A parent is identified by `stream`, the name of the stream with its steps, or by `first`, which is where it was first sent. `CallTracker`
 * documents the methods that `Steps` uses.
 *
 * Invariants:
 * - Before a call is stored, the queue sets `hasCalls` and its must-run flag, which makes nodes load it without a request. So every later
 *   coordinator looks for that call.
 * - Each open call is tracked, or a scan (`parent-scan.ts`) is pending. A scan skips a parent that has any tracked call, so after a failure
 *   all of that parent's calls are dropped.
 * - A child's end is stored before its parent is woken. The parent's entry names its open call (`traits.call`), and loses that name only
 *   together with a wake. So after a crash between the two, the next scan finds the parent and wakes it.
 * - Everything about one parent happens under the lock of its steps, except cancels. A cancel takes long, and if one parent's ends had to
 *   wait for that lock, they would hold up the ends of all other parents.
 */

import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { ignorePicoError, isOverload, isPicoError, PicoError, unavailable } from "../../../../lib/errors.ts";
import { MIB } from "../../../../lib/units.ts";
import { formatRef, type JobOrigin, OPEN_CHILDREN_MAX, parseRef, refPrefixOf } from "../../../../wire/jobs.ts";
import { adviceForMoreRoom } from "../../core/capacity.ts";
import { mustRun } from "../../definitions/directory.ts";
import type { NewStep } from "../../definitions/queue-service.ts";
import { parseStepStreamName } from "../../definitions/step-stream-names.ts";
import type { Jobs } from "../../jobs/jobs.ts";
import type { JobStreamsContext } from "../../results/storage/job-streams.ts";
import type { Entry } from "../../state/entries/entry.ts";
import { formatCall, parseCall, toEndedStep } from "../steps/call-format.ts";
import type { StepListeners } from "../steps/step-listeners.ts";
import type { StepOwners } from "../steps/step-owners.ts";
import type { StepStreams } from "../steps/step-streams.ts";
import type { StepSummary } from "../steps/step-summaries.ts";
import type { CallTracker } from "../steps/steps.ts";
import { wake } from "../steps/waits.ts";
import { listAwaitedChildren } from "./awaited-children.ts";
import { cancelStoredCalls, cancelUnstoredCall } from "./cancel-calls.ts";
import type { EndOfCall } from "./child-poller.ts";
import { withinTotal } from "./end-limits.ts";
import { ParentScan } from "./parent-scan.ts";
import { parentStepsOf } from "./parent-steps.ts";
import type { AwaitedPage, RequestDeps } from "./requests.ts";
import { type TrackedCall, TrackedCalls } from "./tracked-calls.ts";
import { WorkerPriority } from "./worker-priority.ts";

const CONCURRENT_PARENTS_MAX = 64;
/** An append of several ends has at most this size, as that of a step does. */
const APPEND_BYTES_MAX = MIB;
/** How often one append waits for room in the upload backlog. It is small because the parent's steps stay locked meanwhile. */
const BACKLOG_WAITS_MAX = 5;
/** The queue keeps its must-run flag for this long after its last call, because each change of the flag writes to the database. */
const FLAG_LINGER_MS = 60_000;

interface ParentsDeps extends RequestDeps {
  readonly jobs: Jobs;
  readonly owners: StepOwners;
  readonly streams: StepStreams;
  readonly listeners: StepListeners;
  /** Called for a job with calls that a scan finds, and that is dead or in the backlog. */
  readonly onParentWithoutLiveEntry: (first: JobOrigin) => void;
}

/**
 * What is remembered while the queue is unloaded, so that the next load scans only if work was left. Otherwise there would be a loop: a
 * load starts a scan, the scan counts as work and so keeps the must-run flag set, and the flag causes the next load.
 */
export interface ParentsProgress {
  readonly hasWork: boolean;
  readonly busyUntilMs: number;
}

export class Parents implements CallTracker {
  readonly #tracked: TrackedCalls;
  readonly #scan: ParentScan;
  readonly #workerPriority: WorkerPriority;
  /** The streams of steps whose children are being cancelled. */
  readonly #cancelling = new Set<string>();
  /** Until this monotonic time, the queue counts as busy even without work (`FLAG_LINGER_MS`). */
  #busyUntilMs = Number.NEGATIVE_INFINITY;
  #needsFirstScan = true;

  constructor(
    private readonly context: JobStreamsContext,
    private readonly deps: ParentsDeps,
  ) {
    this.#tracked = new TrackedCalls(context, deps, (ends) => this.#storeEnds(ends));
    this.#scan = new ParentScan(context, {
      streams: deps.streams,
      tracked: this.#tracked,
      isWanted: (stream) => this.#mayBeUntrackedParent(stream),
      track: (stream) => this.#trackFromSteps(stream),
    });
    this.#workerPriority = new WorkerPriority(context.clock);
  }

  /** Whether the queue must run even without workers. A child's output expires, so its result must be copied before a worker returns. */
  get isBusy(): boolean {
    return this.hasWork || this.context.clock.monotonicMs() < this.#busyUntilMs;
  }

  /** Whether anything is in progress right now. `isBusy` stays true for a minute longer. */
  get hasWork(): boolean {
    return !this.#tracked.isEmpty || this.#scan.isPending || this.#cancelling.size > 0;
  }

  get progress(): ParentsProgress {
    return { hasWork: this.hasWork, busyUntilMs: this.#busyUntilMs };
  }

  /** Call it before `start`. */
  resume({ hasWork, busyUntilMs }: ParentsProgress): void {
    this.#needsFirstScan = hasWork;
    this.#busyUntilMs = busyUntilMs;
  }

  /** Explains to the operator why parents are woken late, or is null if they are not. */
  get stall(): string | null {
    if (!this.#scan.hasWaitingList) return null;
    const { state } = this.context;
    const problem = `the queue follows its limit of ${state.sleepersMax} open children, so parents with many children hear of their ends late`;
    return `${problem}; ${adviceForMoreRoom(state)}`;
  }

  start(): void {
    const { state, view, queueId, inBackground } = this.context;
    if (!state.config.hasCalls || !this.#needsFirstScan) return;
    // The must-run flag says that there may be open calls. A restore may have lost the flag, so the entries are checked too.
    if (mustRun(view.streamById(queueId)) || state.entries.all().some(({ traits }) => traits?.call !== undefined)) this.#scan.request();
    inBackground(this.#scan.runIfDue());
  }

  keepUp(): void {
    this.#workerPriority.releaseAll();
    this.#tracked.keepUp();
    this.context.inBackground(this.#scan.runIfDue());
  }

  notify(childQueueId: number): void {
    this.#tracked.notify(childQueueId);
  }

  async listAwaited(childQueueId: number, after: string | null): Promise<AwaitedPage> {
    return this.context.state.config.hasCalls ? listAwaitedChildren(this.deps.streams, childQueueId, after) : { refs: [], next: null };
  }

  async storeCall(first: JobOrigin, step: NewStep, tail: number): Promise<boolean> {
    const { queue, state, mustRunFlag, jobStreams } = this.context;
    const { streams } = this.deps;
    const stream = streams.nameOf(first);
    const call = parseCall(step);
    const { next, calls } = await streams.summaryOf(stream);
    if (next !== tail) return false;
    const openCount = calls.openCountWith(step.name, call.refs.length);
    if (openCount > OPEN_CHILDREN_MAX) {
      const problem = `the job would have ${openCount} open children, and the limit is ${OPEN_CHILDREN_MAX}`;
      throw new PicoError("conflict", `${problem}; wait for its earlier calls first, or let its children make the calls`);
    }
    // Overwrite the `parent` that the worker has sent with the job's first reference, as the queue knows it. The worker's value is needed
    // only by `cancelIfEnded`, because the queue cannot look up that reference for a job that has ended.
    const value = formatCall({ ...call, parent: formatRef(refPrefixOf(queue), first) });
    return mustRunFlag.setFor(async () => {
      this.#noteActivity();
      if (!state.config.hasCalls) state.configure({ ...state.config, hasCalls: true });
      await jobStreams.prepare(stream, [value]);
      return this.#leaveToScanOnFailure(stream, () => streams.append(stream, [{ ...step, value }], tail));
    });
  }

  noteWrite(stream: string, outcome: "stored" | "refused"): void {
    if (outcome === "stored") this.#workerPriority.release(stream);
    else if (this.#tracked.of(stream).length > 0) this.#workerPriority.noteRefusal(stream);
  }

  async cancelIfEnded(origin: JobOrigin, step: NewStep): Promise<void> {
    const call = parseCall(step);
    const parent = parseRef(call.parent);
    if (parent === null) return;
    const owner = await this.deps.owners.findIfKnown(parent);
    // The parent has ended in two cases:
    // - The lookup has found no job.
    // - The lookup has merely assumed that a redriven copy of the job is in the unread backlog (its position is null), but the history
    //   shows that the copy which the worker was running (`origin`) has ended.
    const hasEnded = owner === null || (owner.position === null && this.context.state.history.find(origin) !== null);
    if (!hasEnded) return;
    // Make the parent's end durable first, so that a crash cannot bring it back without its children.
    await this.context.store();
    // A rerun may have kept this call, or a part of it.
    const { replacement } = parentStepsOf(this.context, this.deps.streams, this.deps.streams.nameOf(parent));
    const refs = replacement === undefined ? call.refs : await this.#withoutListed(replacement, step.name, call.refs);
    await cancelUnstoredCall(this.deps, this.context.queueId, { ...call, refs });
  }

  async cancelRefused(first: JobOrigin, step: NewStep): Promise<void> {
    const { queue, queueId } = this.context;
    const call = parseCall(step);
    // Spare the children that an earlier, partial call has stored. A later delivery does not send those again, and still waits for them.
    const refs = await this.#withoutListed(this.deps.streams.nameOf(first), step.name, call.refs);
    await cancelUnstoredCall(this.deps, queueId, { ...call, parent: formatRef(refPrefixOf(queue), first), refs });
  }

  /** Leaves out the children that these steps list in their call of this name. */
  async #withoutListed(stream: string, name: string, refs: readonly string[]): Promise<string[]> {
    const { streams } = this.deps;
    const earlier = (await streams.summaryOf(stream)).calls.currentVersionOf(name);
    const stored = earlier === undefined ? undefined : await streams.readOne(stream, earlier.offset);
    const listed = new Set(stored === undefined ? [] : parseCall(stored).refs);
    return refs.filter((ref) => !listed.has(ref));
  }

  /**
   * Tracks the open calls that a rerun has passed to this replacement, since their results may expire before it gets a worker. The old job's
   * calls were open until now, so the must-run flag is set.
   */
  trackKeptCalls(replacement: JobOrigin): void {
    const { state, inBackground } = this.context;
    const stream = this.deps.streams.nameOf(replacement);
    if (!state.config.hasCalls || !this.deps.streams.exists(stream)) return;
    inBackground(this.#leaveToScanOnFailure(stream, () => this.#trackFromSteps(stream)).catch(ignorePicoError));
  }

  /** Stops tracking a parent whose end is durable, and cancels its children. */
  async cancelChildren(stream: string, endedAtMs: number): Promise<void> {
    if (this.#tracked.of(stream).length > 0) this.#noteActivity();
    // Take the lock, so that a request that is storing a call finishes first, and the cancel sees that call.
    await this.deps.streams.withLock(stream, async () => this.#tracked.dropParent(stream));
    await this.cancelCalls(stream, endedAtMs);
    // A scan may have found the parent meanwhile.
    this.#tracked.dropParent(stream);
    this.#scan.leaveWaitingList(stream);
  }

  /**
   * Only cancels the children that these steps name. Unlike `cancelChildren`, it keeps tracking them, so it suits a dead parent, which
   * still collects its children's ends.
   */
  async cancelCalls(stream: string, endedAtMs: number): Promise<void> {
    // A cancel descends through dead children to their children. This check also ends that descent if forged headers have made a loop.
    if (this.#cancelling.has(stream)) throw unavailable("the job's children are already being cancelled");
    this.#cancelling.add(stream);
    try {
      await cancelStoredCalls(this.deps, parentStepsOf(this.context, this.deps.streams, stream), endedAtMs);
    } catch (error) {
      this.#noteActivity();
      throw error;
    } finally {
      this.#cancelling.delete(stream);
    }
  }

  /** Brings the parent's entry and its tracked calls in line with `summary`, which describes its steps. Wakes it if a call has ended. */
  async noteCalls(stream: string, entry: Entry | undefined, summary: StepSummary): Promise<void> {
    const { state, nowMs } = this.context;
    const { calls } = summary;
    const tracked = this.#tracked.of(stream);
    // Most jobs have nothing to do with calls: none is stored, tracked, or named on the entry.
    if (calls.all.length === 0 && tracked.length === 0 && entry?.traits?.call === undefined) return;
    // `storeCall` has normally set this. But after a restore, the steps may be newer than the queue's state.
    if (!state.config.hasCalls) state.configure({ ...state.config, hasCalls: true });
    // The tracked calls that need no more polling: all their children have ended, or a later call has replaced them (`find` fails).
    const finished = tracked.filter(({ name }) => (calls.find(name)?.openCount ?? 0) === 0);
    // Bring the parent's entry up to date, and wake the parent if one of its calls has ended.
    if (entry !== undefined && entry.state !== "settled") {
      if (calls.all.some(({ counts }) => counts.dead > 0)) state.stepCleanups.noteDeadChildren(entry);
      // The open call that the entry should name from now on, or undefined if none is open.
      const openCallName = calls.shownName;
      // Wake the parent in two cases:
      // - `hasEndedCall`: a tracked call has just ended, and was not merely replaced.
      // - The entry still names a call, but a wake may have been lost, as in a crash. Either no call is open any longer, or the parent was
      //   not tracked, and a call has ended since its worker last stored a record.
      const mayHaveMissedEnd = openCallName === undefined || (tracked.length === 0 && calls.hasUnseenEnd);
      const hasEndedCall = finished.some(({ name }) => calls.find(name) !== undefined);
      if (hasEndedCall || (entry.traits?.call !== undefined && mayHaveMissedEnd)) wake(state, entry, nowMs());
      if (entry.traits?.call !== openCallName) state.entries.changeTraits(entry, { call: openCallName });
    }
    await this.#leaveToScanOnFailure(stream, () => this.#trackOpenCalls(stream, summary));
    for (const call of finished) this.#tracked.drop(call);
  }

  /** Tracks the parent's open calls. If there is no room for one, it drops them all, because a scan skips a partly tracked parent. */
  async #trackOpenCalls(stream: string, summary: StepSummary): Promise<void> {
    const known = new Set(this.#tracked.of(stream).map(({ name }) => name));
    for (const progress of summary.calls.open.filter(({ name }) => !known.has(name))) {
      const step = await this.deps.streams.readOne(stream, progress.offset);
      if (step === undefined) return;
      // The parent's calls may have been dropped during that read, to make room for others.
      const wasDropped = this.#tracked.of(stream).length < known.size;
      if (wasDropped || !this.#tracked.hasRoomFor(stream, summary)) {
        this.#tracked.dropParent(stream);
        return this.#scan.joinWaitingList(stream);
      }
      this.#scan.leaveWaitingList(stream);
      this.#tracked.add(stream, summary, progress, parseCall(step));
      known.add(progress.name);
    }
  }

  /**
   * Whether the scan must read this job's steps. It can skip a job that is tracked already, and a sleeping job whose entry names no call.
   * It must read those of:
   * - a job whose entry names a call;
   * - a job that is not sleeping, because its entry may lag behind its steps;
   * - a job without an entry in the source, because it may be dead or redriven, and still have children.
   */
  #mayBeUntrackedParent(stream: string): boolean {
    const first = parseStepStreamName(stream)?.first;
    if (first === undefined || this.#tracked.of(stream).length > 0) return false;
    const entry = this.deps.jobs.entryInSource(first);
    return entry === undefined || !entry.isSnoozed || entry.traits?.call !== undefined;
  }

  async #trackFromSteps(stream: string): Promise<void> {
    const { streams } = this.deps;
    await streams.withLock(stream, async () => {
      const summary = await streams.summaryOf(stream);
      if (summary.calls.all.length === 0) return;
      const entry = await this.#findEntry(stream);
      await this.noteCalls(stream, entry, summary);
      const first = parseStepStreamName(stream)?.first;
      if (first !== undefined && (entry === undefined || entry.state === "dead")) this.deps.onParentWithoutLiveEntry(first);
    });
    this.#publish();
  }

  /** Copies the ends that a poller has collected into the steps of their parents. */
  async #storeEnds(ends: readonly EndOfCall<TrackedCall>[]): Promise<void> {
    const { streams } = this.deps;
    this.#noteActivity();
    await mapConcurrently([...Map.groupBy(ends, ({ call }) => call)], CONCURRENT_PARENTS_MAX, async ([call, ofCall]) => {
      try {
        await this.#workerPriority.waitForWorker(call.stream);
        await streams.withLock(call.stream, () => this.#leaveToScanOnFailure(call.stream, () => this.#storeEndsOf(call, ofCall)));
      } catch (error) {
        // The scan tries this parent again, and the others need not wait for it.
        if (!isPicoError(error)) throw error;
      }
    });
    this.#publish();
  }

  /** Stores the ends of one call's children. It runs under the lock of the parent's steps. */
  async #storeEndsOf(call: TrackedCall, ends: readonly EndOfCall<TrackedCall>[]): Promise<void> {
    const { streams } = this.deps;
    const { stream, name, firstChildId } = call;
    if (this.context.ended.aborted || !this.#tracked.of(stream).includes(call)) return;
    const summary = await streams.summaryOf(stream, call.summary);
    // Only a call with many children keeps a summary (`TrackedCall.summary`). Keep that one up to date.
    if (call.summary !== null) call.summary = summary;
    const progress = summary.calls.find(name);
    const notYetStored = ends.filter(({ childId }) => progress?.isOpen(childId - firstChildId));
    const steps = notYetStored.map(({ childId, end }) => toEndedStep(name, childId - firstChildId, end));
    let tail = summary.next;
    for (const part of splitIntoAppends(withinTotal(steps, summary.calls.resultBytes))) {
      if (!(await this.#appendEnds(stream, part, tail, summary))) throw unavailable("another coordinator has added to the job's steps");
      tail += part.length;
    }
    // The appends have updated `progress`. If the last child has ended or the call has been replaced, `noteCalls` finishes the call.
    if ((progress?.openCount ?? 0) === 0) await this.noteCalls(stream, await this.#findEntry(stream), summary);
  }

  /**
   * Appends the ends, and waits for room if the upload backlog is full. Large results fill it faster than it drains. Failing would leave
   * the parent to the next scan, which would again copy only a few of them.
   */
  async #appendEnds(stream: string, ends: readonly NewStep[], tail: number, summary: StepSummary): Promise<boolean> {
    const { jobStreams, ended } = this.context;
    for (let waitCount = 0; ; waitCount++) {
      try {
        return await this.deps.streams.append(stream, ends, tail, summary);
      } catch (error) {
        const room = isOverload(error) && waitCount < BACKLOG_WAITS_MAX ? jobStreams.waitForBacklog() : null;
        if (room === null) throw error;
        await room;
        if (ended.aborted) throw error;
      }
    }
  }

  /**
   * Finds the parent's entry. If the parent has certainly ended, this also reports that to `StepCleaner`, whose own sweep would first
   * wait for the backlog to be read.
   */
  async #findEntry(stream: string): Promise<Entry | undefined> {
    const { state } = this.context;
    const { jobs, owners } = this.deps;
    const first = parseStepStreamName(stream)?.first;
    if (first === undefined) return undefined;
    const entry = jobs.entryInSource(first);
    if (entry !== undefined && entry.state !== "dead") return entry;
    const owner = await owners.findIfKnown(first);
    if (owner !== null) return owners.entryOf(owner);
    const ended = state.history.find(first);
    // The job was not found. That proves its end, unless a redrive is just moving it from the dead letters to the source. Such a move is
    // possible only if the queue has ever had dead letters, and the history has no end for the job.
    const hasHadDeadLetters = state.totals.lastBatch !== 0;
    const mayBeMoving = hasHadDeadLetters && ended === null;
    if (!mayBeMoving) state.stepCleanups.addUrgent(first, ended?.endedAtMs ?? this.context.nowMs());
    return undefined;
  }

  /**
   * Runs `work`. If that fails, the tracked calls may no longer match the steps, so they are dropped, and the next scan reads them again.
   */
  async #leaveToScanOnFailure<Result>(stream: string, work: () => Promise<Result>): Promise<Result> {
    try {
      return await work();
    } catch (error) {
      this.#tracked.dropParent(stream);
      this.#scan.request();
      throw error;
    }
  }

  /** Writes the wakes so far, and notifies the workers that are waiting for a job or for the end of a call. */
  #publish(): void {
    this.context.write();
    this.context.react();
    this.deps.listeners.notify();
  }

  #noteActivity(): void {
    this.#busyUntilMs = this.context.clock.monotonicMs() + FLAG_LINGER_MS;
  }
}

function* splitIntoAppends(steps: readonly NewStep[]): Generator<NewStep[]> {
  let part: NewStep[] = [];
  let partBytes = 0;
  for (const step of steps) {
    const sizeBytes = Buffer.byteLength(step.name) + Buffer.byteLength(step.value ?? "");
    if (part.length > 0 && partBytes + sizeBytes > APPEND_BYTES_MAX) {
      yield part;
      part = [];
      partBytes = 0;
    }
    part.push(step);
    partBytes += sizeBytes;
  }
  if (part.length > 0) yield part;
}
