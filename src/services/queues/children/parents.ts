/**
 * Looks after the jobs of a queue that have called children: it copies the children's ends into their steps, and wakes them.
 *
 * Invariants:
 * - The queue has its mark "must run" and `hasCalls` before a call is stored. So every later coordinator looks for that call.
 * - Each open call is followed, or a scan is pending. A scan skips a parent with any followed call, so a failure drops all its calls.
 * - An end is stored before its parent is woken. An entry loses its trait `call` only together with a wake, so a crash in between leaves a
 *   parent that the next scan wakes.
 * - Everything about one parent happens in the turn of its steps, except cancels. They take long, and the ends of all parents would wait
 *   behind one that waits for that turn.
 */

import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { isPicoError, PicoError, unavailable } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import { formatRef, type JobOrigin, OPEN_CHILDREN_MAX, parseRef, refPrefixOf } from "../../../wire/jobs.ts";
import { mustRun } from "../directory.ts";
import type { Jobs } from "../jobs/jobs.ts";
import { adviceForMoreRoom } from "../messages/capacity.ts";
import type { QueueContext } from "../messages/context.ts";
import type { NewStep } from "../queue-service.ts";
import type { Entry } from "../state/entries/entry.ts";
import { formatCall, parseCall, toEndedStep } from "../steps/call-format.ts";
import { parseStepStreamName } from "../steps/step-format.ts";
import type { StepOwners } from "../steps/step-owners.ts";
import type { StepStreams } from "../steps/step-streams.ts";
import type { Outline } from "../steps/step-summaries.ts";
import type { CallKeeper } from "../steps/steps.ts";
import { wake } from "../steps/waits.ts";
import { cancelCall, cancelStoredCalls } from "./cancel-calls.ts";
import type { EndOfCall } from "./child-poller.ts";
import { withinTotal } from "./end-limits.ts";
import type { MessageDeps } from "./messages.ts";
import { ParentScan } from "./parent-scan.ts";
import { type FollowedCall, FollowedCalls } from "./tracked-calls.ts";
import { RightOfWay } from "./worker-priority.ts";

const CONCURRENT_PARENTS_MAX = 64;
/** An append of several ends has at most this size, as that of a step does. */
const APPEND_BYTES_MAX = MIB;
/** The queue keeps its mark for this long after its last call, because each change of the mark costs a command. */
const MARK_LINGER_MS = 60_000;

interface ParentsDeps extends MessageDeps {
  readonly jobs: Jobs;
  readonly owners: StepOwners;
  readonly streams: StepStreams;
}

export class Parents implements CallKeeper {
  readonly #followed: FollowedCalls;
  readonly #scan: ParentScan;
  readonly #rightOfWay: RightOfWay;
  /** The streams of steps whose children are being cancelled. */
  readonly #cancelling = new Set<string>();
  /** A monotonic time. */
  #busyUntilMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: ParentsDeps,
  ) {
    this.#followed = new FollowedCalls(context, deps, (ends) => this.#storeEnds(ends));
    this.#scan = new ParentScan(context, {
      streams: deps.streams,
      followed: this.#followed,
      isWanted: (stream) => this.#mayBeLeftOut(stream),
      follow: (stream) => this.#resume(stream),
    });
    this.#rightOfWay = new RightOfWay(context.clock);
    context.runMark.addReason(() => this.isBusy);
  }

  /** Whether the queue must run even without workers. A child's output expires after its end, so its result cannot wait for one. */
  get isBusy(): boolean {
    const hasWork = !this.#followed.isEmpty || this.#scan.isPending || this.#cancelling.size > 0;
    return hasWork || this.context.clock.monotonicMs() < this.#busyUntilMs;
  }

  get stall(): string | null {
    if (!this.#scan.hasLine) return null;
    const { state } = this.context;
    const problem = `the queue follows its limit of ${state.sleepersMax} open children, so parents with many children hear of their ends late`;
    return `${problem}; ${adviceForMoreRoom(state)}`;
  }

  start(): void {
    const { state, view, queueId, inBackground } = this.context;
    if (!state.config.hasCalls) return;
    // A restore may have lost the mark.
    if (mustRun(view.streamById(queueId)) || state.entries.all().some(({ traits }) => traits?.call !== undefined)) this.#scan.request();
    inBackground(this.#scan.runIfDue());
  }

  keepUp(): void {
    this.#rightOfWay.releaseAll();
    this.#followed.keepUp();
    this.context.inBackground(this.#scan.runIfDue());
  }

  poke(childQueueId: number): void {
    this.#followed.poke(childQueueId);
  }

  async storeCall(first: JobOrigin, step: NewStep, tail: number): Promise<boolean> {
    const { queue, state, runMark, store } = this.context;
    const { streams } = this.deps;
    const stream = streams.nameOf(first);
    const call = parseCall(step);
    const { next, calls } = await streams.outlineOf(stream);
    if (next !== tail) return false;
    const openCount = calls.openCountWith(step.name, call.refs.length);
    if (openCount > OPEN_CHILDREN_MAX) {
      const problem = `the job would have ${openCount} open children, and the limit is ${OPEN_CHILDREN_MAX}`;
      throw new PicoError("conflict", `${problem}; wait for its earlier calls first, or let its children make the calls`);
    }
    // The request's own `parent` counts only if the job has ended, because the queue then no longer knows its first reference.
    const value = formatCall({ ...call, parent: formatRef(refPrefixOf(queue), first) });
    return runMark.setFor(async () => {
      this.#noteActivity();
      if (!state.config.hasCalls) state.configure({ ...state.config, hasCalls: true });
      await store();
      return this.#leaveToScanOnFailure(stream, () => streams.append(stream, [{ ...step, value }], tail));
    });
  }

  noteWrite(stream: string, outcome: "stored" | "refused"): void {
    if (outcome === "stored") this.#rightOfWay.release(stream);
    else if (this.#followed.of(stream).length > 0) this.#rightOfWay.noteRefusal(stream);
  }

  async cancelIfEnded(origin: JobOrigin, step: NewStep): Promise<void> {
    const call = parseCall(step);
    const parent = parseRef(call.parent);
    if (parent === null) return;
    const owner = await this.deps.owners.findIfKnown(parent);
    // If there is a backlog, a moved job is assumed to be in it, unless the copy that was running is known to have ended.
    const hasEnded = owner === null || (owner.position === null && this.context.state.history.find(origin) !== null);
    if (!hasEnded) return;
    await this.context.store();
    await cancelCall(this.deps, this.context.queueId, call);
  }

  async cancelRefused(first: JobOrigin, step: NewStep): Promise<void> {
    const { queue, queueId } = this.context;
    const { streams } = this.deps;
    const stream = streams.nameOf(first);
    // The children of a partial call stay, because a later delivery does not send them again.
    const earlier = (await streams.outlineOf(stream)).calls.latestOf(step.name);
    const stored = earlier === undefined ? undefined : await streams.readOne(stream, earlier.offset);
    const listed = new Set(stored === undefined ? [] : parseCall(stored).refs);
    const call = parseCall(step);
    const refs = call.refs.filter((ref) => !listed.has(ref));
    await cancelCall(this.deps, queueId, { ...call, parent: formatRef(refPrefixOf(queue), first), refs });
  }

  /** Cancels the children of a parent whose end is durable. */
  async cancelChildren(stream: string): Promise<void> {
    if (this.#followed.of(stream).length > 0) this.#noteActivity();
    // The turn waits for a request that is storing a call.
    await this.deps.streams.inTurn(stream, async () => this.#followed.dropParent(stream));
    await this.cancelCalls(stream);
    // A scan may have found the parent meanwhile.
    this.#followed.dropParent(stream);
    this.#scan.leaveLine(stream);
  }

  /** Cancels the children that these steps name. A dead parent goes on collecting their ends. */
  async cancelCalls(stream: string): Promise<void> {
    const { streams } = this.deps;
    // This also stops the descent through dead children, if forged headers have made a job its own ancestor.
    if (this.#cancelling.has(stream)) throw unavailable("the job's children are already being cancelled");
    this.#cancelling.add(stream);
    try {
      await cancelStoredCalls(this.deps, this.context.queueId, streams, stream);
    } catch (error) {
      this.#noteActivity();
      throw error;
    } finally {
      this.#cancelling.delete(stream);
    }
  }

  async noteCalls(stream: string, entry: Entry | undefined, outline: Outline): Promise<void> {
    const { state, nowMs } = this.context;
    const { calls } = outline;
    const followed = this.#followed.of(stream);
    if (calls.all.length === 0 && followed.length === 0 && entry?.traits?.call === undefined) return;
    // After a restore, the steps may be newer than the queue's state.
    if (!state.config.hasCalls) state.configure({ ...state.config, hasCalls: true });
    const finished = followed.filter(({ name }) => (calls.find(name)?.openCount ?? 0) === 0);
    if (entry !== undefined && entry.state !== "settled") {
      const call = calls.shownName;
      const mayHaveMissedEnd = call === undefined || (followed.length === 0 && calls.hasUnseenEnd);
      const hasEndedCall = finished.some(({ name }) => calls.find(name) !== undefined);
      if (hasEndedCall || (entry.traits?.call !== undefined && mayHaveMissedEnd)) wake(state, entry, nowMs());
      if (entry.traits?.call !== call) state.entries.changeTraits(entry, { call });
    }
    await this.#leaveToScanOnFailure(stream, () => this.#followOpenCalls(stream, outline));
    for (const call of finished) this.#followed.drop(call);
  }

  /** A parent is followed entirely or not at all. */
  async #followOpenCalls(stream: string, outline: Outline): Promise<void> {
    const known = new Set(this.#followed.of(stream).map(({ name }) => name));
    for (const progress of outline.calls.open.filter(({ name }) => !known.has(name))) {
      const step = await this.deps.streams.readOne(stream, progress.offset);
      if (step === undefined) return;
      const wasDropped = this.#followed.of(stream).length < known.size;
      if (wasDropped || !this.#followed.hasRoomFor(stream, outline)) {
        this.#followed.dropParent(stream);
        return this.#scan.joinLine(stream);
      }
      this.#scan.leaveLine(stream);
      this.#followed.add(stream, outline, progress, parseCall(step));
      known.add(progress.name);
    }
  }

  /** Only the entry of a sleeping job is known to be up to date. A job without an entry in the source may be dead, redriven or moved. */
  #mayBeLeftOut(stream: string): boolean {
    const first = parseStepStreamName(stream)?.first;
    if (first === undefined || this.#followed.of(stream).length > 0) return false;
    const entry = this.deps.jobs.entryInSource(first);
    return entry === undefined || !entry.isSnoozed || entry.traits?.call !== undefined;
  }

  async #resume(stream: string): Promise<void> {
    const { streams } = this.deps;
    await streams.inTurn(stream, async () => {
      const outline = await streams.outlineOf(stream);
      if (outline.calls.all.length > 0) await this.noteCalls(stream, await this.#findEntry(stream), outline);
    });
    this.#publish();
  }

  async #storeEnds(ends: readonly EndOfCall<FollowedCall>[]): Promise<void> {
    const { streams } = this.deps;
    this.#noteActivity();
    await mapConcurrently([...Map.groupBy(ends, ({ call }) => call)], CONCURRENT_PARENTS_MAX, async ([call, ofCall]) => {
      try {
        await this.#rightOfWay.giveWay(call.stream);
        await streams.inTurn(call.stream, () => this.#leaveToScanOnFailure(call.stream, () => this.#storeEndsOf(call, ofCall)));
      } catch (error) {
        // The scan tries this parent again, and the others need not wait for it.
        if (!isPicoError(error)) throw error;
      }
    });
    this.#publish();
  }

  async #storeEndsOf(call: FollowedCall, ends: readonly EndOfCall<FollowedCall>[]): Promise<void> {
    const { streams } = this.deps;
    const { stream, name, firstTicket } = call;
    if (this.context.ended.aborted || !this.#followed.of(stream).includes(call)) return;
    const outline = await streams.outlineOf(stream, call.outline);
    if (call.outline !== null) call.outline = outline;
    const progress = outline.calls.find(name);
    const fresh = ends.filter(({ ticket }) => progress?.isOpen(ticket - firstTicket));
    const steps = fresh.map(({ ticket, end }) => toEndedStep(name, ticket - firstTicket, end));
    let tail = outline.next;
    for (const part of inAppends(withinTotal(steps, outline.calls.resultBytes))) {
      if (!(await streams.append(stream, part, tail, outline))) throw unavailable("another coordinator has added to the job's steps");
      tail += part.length;
    }
    if ((progress?.openCount ?? 0) === 0) await this.noteCalls(stream, await this.#findEntry(stream), outline);
  }

  /** If the parent has certainly ended, this also tells the cleaner, whose sweep would first wait for the backlog to be read. */
  async #findEntry(stream: string): Promise<Entry | undefined> {
    const { state } = this.context;
    const { jobs, owners } = this.deps;
    const first = parseStepStreamName(stream)?.first;
    if (first === undefined) return undefined;
    const entry = jobs.entryInSource(first);
    if (entry !== undefined && entry.state !== "dead") return entry;
    const owner = await owners.findIfKnown(first);
    if (owner !== null) return owners.entryOf(owner);
    const mayBeMoving = state.totals.lastBatch !== 0 && state.history.find(first) === null;
    if (!mayBeMoving) state.stepEnds.endUrgently(first);
    return undefined;
  }

  async #leaveToScanOnFailure<Result>(stream: string, work: () => Promise<Result>): Promise<Result> {
    try {
      return await work();
    } catch (error) {
      this.#followed.dropParent(stream);
      this.#scan.request();
      throw error;
    }
  }

  /** Writes the wakes so far, and gives their jobs to the workers that wait. */
  #publish(): void {
    this.context.write();
    this.context.react();
  }

  #noteActivity(): void {
    this.#busyUntilMs = this.context.clock.monotonicMs() + MARK_LINGER_MS;
  }
}

function* inAppends(steps: readonly NewStep[]): Generator<NewStep[]> {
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
