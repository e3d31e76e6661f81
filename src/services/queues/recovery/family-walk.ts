/**
 * Visits the descendants of dead jobs, children before their parents, and leaves out those that their parent has gone on without
 * (`failed-calls.ts`), or whose ids newer jobs have taken (`jobs/id-takeovers.ts`). It changes nothing.
 *
 * It holds only the path to the current job, so a family can have any size. Its position is that path, from which another request can go on.
 */
import { type Static, Type as t } from "@sinclair/typebox";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { unavailable } from "../../../lib/errors.ts";
import { formatRef, refPrefixOf } from "../../../wire/jobs.ts";
import { deadJobIdOf } from "../dead-letters/id-conflicts.ts";
import type { DeadJobId, Job, QueueService } from "../definitions/queue-service.ts";
import { originOf } from "../definitions/record-headers.ts";
import { ignoreMissingJob } from "../jobs/jobs.ts";
import { retryTagOf } from "../jobs/retry-tag.ts";
import type { FailedChild } from "../workflows/children/failed-calls.ts";
import { ChildSelection, readSelected, toSelectedLists } from "./child-selection.ts";
import { type CallsRead, readFailedCalls } from "./read-failed-calls.ts";

/** Each lookup holds a job's record. */
const CONCURRENT_LOOKUPS_MAX = 32;
const LETTERS_PER_PAGE = 200;

export const WalkPosition = t.Object({
  /** The references of the dead jobs whose families are still to be visited. */
  roots: t.Array(t.String()),
  /** Present if further dead letters follow the roots. It is the cursor of their list, or null for its first page. */
  letters: t.Optional(t.Union([t.String(), t.Null()])),
  /** The jobs from a root down to the current one, each with the position of the last child that has been reached. */
  path: t.Array(t.Object({ queue: t.String(), ref: t.String(), reached: t.Integer(), selection: ChildSelection })),
});
export type WalkPosition = Static<typeof WalkPosition>;

export interface JobName {
  readonly queue: string;
  readonly ref: string;
}

/** A call of the job `ref`, of whose children `dead` stay dead. */
export interface SkippedCall extends JobName {
  readonly call: string;
  readonly dead: number;
}

export interface Member extends JobName {
  /** Null unless the job is dead. A job that is alive is a member because it may have dead children. */
  readonly death: { readonly retryTag: string; readonly atMs: number; readonly id: DeadJobId | null } | null;
  /** Null unless the job has a key. */
  readonly keyHash: number | null;
  /** Where it was sent. */
  readonly offset: number;
  /** Those of its children that are in the same batch. */
  readonly children: Member[];
}

export interface Batch {
  /** Each comes after its descendants. */
  readonly members: Member[];
  readonly skipped: SkippedCall[];
}

/** The children from which a job can still take a result, by their positions. `children` may lack those that this request cannot reach. */
interface AwaitedChildren {
  readonly children: readonly FailedChild[];
  readonly selection: ChildSelection;
}

/** A job on the path, with the children that it has yet to visit. */
interface Visit {
  readonly member: Member;
  readonly children: Lookups<FailedChild>;
  readonly selection: ChildSelection;
  /** Whether the job is the last on a path of jobs in the roots' queue. */
  readonly isInRootQueue: boolean;
  reached: number;
}

/** Looks up a list of jobs a few at a time, and gives them out in order. */
class Lookups<Name extends JobName> {
  readonly #found: (Member | null)[] = [];
  #takenCount = 0;

  constructor(
    private readonly names: readonly Name[],
    private readonly lookUp: (names: readonly Name[]) => Promise<(Member | null)[]>,
  ) {}

  get remaining(): readonly Name[] {
    return this.names.slice(this.#takenCount);
  }

  /** Returns null after the last job. `member` is null if the job has ended. */
  async take(): Promise<{ readonly name: Name; readonly member: Member | null } | null> {
    const name = this.names[this.#takenCount];
    if (name === undefined) return null;
    if (this.#found.length === 0) {
      const next = this.names.slice(this.#takenCount, this.#takenCount + CONCURRENT_LOOKUPS_MAX);
      this.#found.push(...(await this.lookUp(next)));
    }
    this.#takenCount += 1;
    return { name, member: this.#found.shift() ?? null };
  }
}

export class FamilyWalk {
  readonly #path: Visit[] = [];
  readonly #batch: Batch = { members: [], skipped: [] };
  /** The members of the batch and of the path, by queue and current reference. Several parents may share a child. */
  readonly #seen = new Map<string, Member>();
  /** Most children are in a queue without workflows, which saves a request for each. */
  readonly #hasStepsByQueue = new Map<string, boolean>();
  /** The dead children whose ids newer jobs have taken. */
  readonly #takenOver = new Set<Member>();
  #roots: Lookups<JobName>;
  #letters: WalkPosition["letters"];

  /**
   * With `isOfAllLetters`, the roots are all dead letters of the queue. The batches then leave them out, along with their descendants in the
   * same queue, because the queue's own redrive takes those.
   */
  constructor(
    private readonly queues: QueueService,
    private readonly queue: string,
    private readonly start: WalkPosition,
    private readonly isOfAllLetters: boolean,
  ) {
    this.#roots = this.#rootsOf(start.roots);
    this.#letters = start.letters;
  }

  /** Looks at up to `jobsMax` jobs. `next` is null if none is left. Call it once. */
  async visit(jobsMax: number): Promise<Batch & { readonly next: WalkPosition | null }> {
    await this.#restorePath(jobsMax);
    for (let count = 0; count < jobsMax; count++) {
      const parent = this.#path.at(-1);
      if (parent !== undefined) await this.#visitNextChild(parent);
      else if (!(await this.#visitNextRoot())) return { ...this.#batch, next: null };
    }
    const path = this.#path.map(({ member: { queue, ref }, reached, selection }) => ({ queue, ref, reached, selection }));
    const roots = this.#roots.remaining.map(({ ref }) => ref);
    return { ...this.#batch, next: { roots, path, ...(this.#letters !== undefined && { letters: this.#letters }) } };
  }

  /** The path ends early at a job that has ended since, or has gone on without the next one. */
  async #restorePath(jobsMax: number): Promise<void> {
    for (const { reached, selection, ...name } of this.start.path) {
      const member = await lookUpMember(this.queues, name, "replacedBy").catch(ignoreMissingJob);
      if (member === null) return;
      const job = { ref: member.ref, tag: member.death?.retryTag ?? null };
      const wanted = { from: reached, count: jobsMax };
      const children = member.ref === name.ref ? await readSelected(this.queues.jobs(name.queue), job, selection, wanted) : null;
      const awaited = children === null ? awaitedChildrenOf(member, await this.#failedCallsOf(member)) : { children, selection };
      this.#enter(member, awaited, reached);
      if (!awaited.children.some(({ position }) => position === reached)) return;
    }
  }

  /** Returns false if there is none. */
  async #visitNextRoot(): Promise<boolean> {
    const root = await this.#roots.take();
    if (root === null) return this.#listLetters();
    if (root.member?.death != null && !this.#seen.has(idOf(root.member))) await this.#descendInto(root.member);
    return true;
  }

  /** Makes the next page of dead letters the roots. Returns false if there is none. */
  async #listLetters(): Promise<boolean> {
    if (this.#letters === undefined) return false;
    const { messages, next } = await this.queues.deadLetters(this.queue, this.#letters, LETTERS_PER_PAGE);
    const refs = messages.map((letter) => formatRef(refPrefixOf(this.queue), originOf(letter)));
    const abandoned = new Set(await this.queues.jobs(this.queue).findAbandoned(refs));
    this.#roots = this.#rootsOf(refs.filter((ref) => !abandoned.has(ref)));
    this.#letters = next ?? undefined;
    return true;
  }

  #rootsOf(refs: readonly string[]): Lookups<JobName> {
    const names = refs.map((ref) => ({ queue: this.queue, ref }));
    return new Lookups(names, (next) => this.#lookUp(next, "replacedBy"));
  }

  /** A job's queue may have been deleted, and the job then counts as ended. */
  #lookUp(names: readonly JobName[], link: "replacedBy" | "duplicateOf"): Promise<(Member | null)[]> {
    return mapConcurrently(names, CONCURRENT_LOOKUPS_MAX, (name) => lookUpMember(this.queues, name, link).catch(ignoreMissingJob));
  }

  async #lookUpChildren(names: readonly JobName[]): Promise<(Member | null)[]> {
    const members = await this.#lookUp(names, "duplicateOf");
    const withIds = members.flatMap((member) => (member?.death?.id == null ? [] : [{ member, id: member.death.id }]));
    for (const [queue, ofQueue] of Map.groupBy(withIds, ({ member }) => member.queue)) {
      const verdicts = await this.queues.jobs(queue).checkTakenOver(ofQueue.map(({ id }) => id));
      for (const [at, { member }] of ofQueue.entries()) if (verdicts[at]) this.#takenOver.add(member);
    }
    return members;
  }

  async #visitNextChild(parent: Visit): Promise<void> {
    const child = await parent.children.take();
    if (child === null) {
      this.#path.pop();
      this.#addToBatch(parent.member, parent.isInRootQueue);
      return;
    }
    const { name, member } = child;
    parent.reached = name.position;
    if (member === null) return;
    // It is a root itself.
    if (this.isOfAllLetters && member.death !== null && this.#staysInRootQueue(member)) return;
    if (this.#takenOver.has(member)) return this.#countSkipped(parent.member, name);
    const known = this.#seen.get(idOf(member));
    // A job can be its own descendant, by calling a child with its own id. It must not wait for itself.
    if (known !== undefined && this.#path.some((visit) => visit.member === known)) return;
    parent.member.children.push(known ?? member);
    if (known === undefined) await this.#descendInto(member);
  }

  #countSkipped({ queue, ref }: Member, child: FailedChild): void {
    // The queue's own redrive counts the letters that it skips.
    if (this.isOfAllLetters && child.queue === this.queue) return;
    const { skipped } = this.#batch;
    const earlier = skipped.find((each) => each.ref === ref && each.call === child.call);
    if (earlier === undefined) skipped.push({ queue, ref, call: child.call, dead: 1 });
    else skipped[skipped.indexOf(earlier)] = { ...earlier, dead: earlier.dead + 1 };
  }

  async #descendInto(member: Member): Promise<void> {
    const read = await this.#failedCallsOf(member);
    for (const { name, queue, deadCount, hasParentGoneOn } of read.calls) {
      // The queue's own redrive counts the letters that it skips.
      if (this.isOfAllLetters && queue === this.queue) continue;
      const isListed = this.#batch.skipped.some(({ ref, call }) => ref === member.ref && call === name);
      if (hasParentGoneOn && deadCount > 0 && !isListed)
        this.#batch.skipped.push({ queue: member.queue, ref: member.ref, call: name, dead: deadCount });
    }
    if (read.calls.length > 0) this.#enter(member, awaitedChildrenOf(member, read), -1);
    else this.#addToBatch(member, this.#staysInRootQueue(member));
  }

  #enter(member: Member, { children, selection }: AwaitedChildren, reached: number): void {
    this.#seen.set(idOf(member), member);
    const remaining = children.filter(({ position }) => position > reached);
    const lookups = new Lookups(remaining, (next) => this.#lookUpChildren(next));
    this.#path.push({ member, children: lookups, selection, isInRootQueue: this.#staysInRootQueue(member), reached });
  }

  #addToBatch(member: Member, isInRootQueue: boolean): void {
    if (this.isOfAllLetters && isInRootQueue) {
      // It may also be the child of a job in another queue, and must then be redriven before that.
      this.#seen.delete(idOf(member));
      return;
    }
    this.#seen.set(idOf(member), member);
    this.#batch.members.push(member);
  }

  /** Whether this job, which is about to join the path, and all on the path are in the roots' queue. */
  #staysInRootQueue({ queue }: JobName): boolean {
    return queue === this.queue && (this.#path.at(-1)?.isInRootQueue ?? true);
  }

  async #failedCallsOf({ queue, ref }: JobName): Promise<CallsRead> {
    if (!this.#hasStepsByQueue.has(queue)) this.#hasStepsByQueue.set(queue, await this.queues.hasSteps(queue));
    if (this.#hasStepsByQueue.get(queue) === false) return { calls: [], recordCount: 0 };
    return readFailedCalls(this.queues.jobs(queue), ref);
  }
}

/** Follows a job that has been moved or rerun, and with `duplicateOf` also a duplicate. Returns null if the job has ended. */
export async function lookUpMember(queues: QueueService, name: JobName, link: "replacedBy" | "duplicateOf"): Promise<Member | null> {
  const { queue, ref } = name;
  const job = await queues.jobs(queue).find(ref);
  if (job.state === "done") {
    const successor = job.movedTo?.origin ?? job[link];
    return successor === undefined ? null : lookUpMember(queues, { queue, ref: formatRef(refPrefixOf(queue), successor) }, link);
  }
  const { key, offset } = job.record;
  const keyHash = key === null ? null : Bun.hash.crc32(key);
  return { queue, ref, death: deathOf(job), keyHash, offset, children: [] };
}

function deathOf(job: Job): Member["death"] {
  if (job.state !== "dead") return null;
  const retryTag = retryTagOf(job);
  if (retryTag === null || job.deadAtMs === undefined) throw unavailable("the dead letter of the job or of a descendant is being stored");
  // Families are sent by our own clients, so the id of a copy counts in any kind of queue.
  const isSqsQueue = false;
  return { retryTag, atMs: job.deadAtMs, id: deadJobIdOf(job, isSqsQueue) };
}

function awaitedChildrenOf(parent: Member, { calls, recordCount }: CallsRead): AwaitedChildren {
  const children = calls
    .flatMap(({ children, hasParentGoneOn }) => (hasParentGoneOn ? [] : children))
    .sort((left, right) => left.position - right.position);
  return { children, selection: { recordCount, tag: parent.death?.retryTag ?? null, lists: toSelectedLists(children) } };
}

function idOf({ queue, ref }: JobName): string {
  return `${ref} ${queue}`;
}
