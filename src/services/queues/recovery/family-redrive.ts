/**
 * Redrives a dead job together with its dead descendants, or the dead descendants of all dead letters of a queue.
 *
 * It runs on the node that got the request, and makes the calls that a client could make, with the caller's token. It works in parts. Each
 * retries the jobs that the previous part has found, and then finds the next ones (`family-walk.ts`). The cursor between two parts has those
 * jobs with their retry tags. So any node can go on, and a part that is repeated redrives no job twice, even one that has died again.
 *
 * A job is retried after its descendants. So an interruption leaves the job itself dead, and a new redrive does the rest.
 */
import { type Static, Type as t } from "@sinclair/typebox";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import type { Clock } from "../../../lib/clock.ts";
import { PicoError } from "../../../lib/errors.ts";
import { afterPartialEffect } from "../../../wire/error-table.ts";
import { formatRef, refPrefixOf } from "../../../wire/jobs.ts";
import { describeIdConflict } from "../core/intake/unfinished-id.ts";
import type { QueueService } from "../definitions/queue-service.ts";
import { sentIdOf } from "../definitions/record-headers.ts";
import { FamilyWalk, lookUpMember, type Member, type SkippedCall, WalkPosition } from "./family-walk.ts";
import { toRedriveOrder } from "./redrive-order.ts";

export const JOBS_PER_PART_MAX = 2000;
/** No further retry begins after this time. The jobs of one key each wait for a write. */
const RETRIES_MS_MAX = 5000;
/** Retries that are in flight together share a write. */
const CONCURRENT_RETRIES_MAX = 100;
const WITHHELD_PER_CALL_MAX = 1000;

const RetryGroup = t.Object({
  queue: t.String(),
  jobs: t.Array(t.Object({ ref: t.String(), tag: t.String() }), { maxItems: CONCURRENT_RETRIES_MAX }),
});
type RetryGroup = Static<typeof RetryGroup>;

export const RedriveCursor = t.Object({
  /** The job, and the death for which it is redriven. Null if the redrive is of all dead letters. */
  root: t.Union([t.Object({ ref: t.String(), tag: t.String() }), t.Null()]),
  /** The jobs of a group are retried concurrently, after those of the earlier groups. */
  retries: t.Array(RetryGroup, { maxItems: JOBS_PER_PART_MAX }),
  /** Null if these retries are the last. */
  walk: t.Union([WalkPosition, t.Null()]),
});
export type RedriveCursor = Static<typeof RedriveCursor>;

export interface RedrivenPart {
  readonly redriven: number;
  /** The jobs that were found dead, but have been redriven or removed since, as by an earlier request with the same cursor. */
  readonly unchanged: number;
  readonly skipped: SkippedCall[];
  /** Null once all is done. */
  readonly next: RedriveCursor | null;
}

const NOTHING: RedrivenPart = { redriven: 0, unchanged: 0, skipped: [], next: null };

export class FamilyRedrive {
  #hasRedriven = false;

  constructor(
    private readonly queues: QueueService,
    private readonly clock: Pick<Clock, "monotonicMs">,
    private readonly queue: string,
  ) {}

  /** Runs the first part, which changes nothing. With `retryTag`, it is also the last, unless the job still has that tag (`retry-tag.ts`). */
  async startWithJob(ref: string, retryTag?: string): Promise<RedrivenPart> {
    await this.queues.jobs(this.queue).checkRedrive();
    // Like a retry and a rerun, a redrive of a duplicate leaves the original alone.
    const job = await lookUpMember(this.queues, { queue: this.queue, ref }, "replacedBy");
    const tag = job?.death?.retryTag;
    if (job === null || tag === undefined || (retryTag !== undefined && tag !== retryTag)) return NOTHING;
    await this.#requireFreeId(job);
    return { ...NOTHING, ...(await this.#findNext({ ref: job.ref, tag }, { roots: [job.ref], path: [] })) };
  }

  /** The retry of a job is rejected while another unfinished job has its id. That retry comes last, when its descendants have run. */
  async #requireFreeId({ ref, death }: Member): Promise<void> {
    const jobs = this.queues.jobs(this.queue);
    const [isTakenOver] = death?.id == null ? [false] : await jobs.checkTakenOver([death.id]);
    const dead = isTakenOver === true ? await jobs.find(ref) : null;
    if (dead?.state !== "dead") return;
    const latest = await jobs.findById(sentIdOf(dead.record) ?? "");
    const latestRef = latest === null ? ref : formatRef(refPrefixOf(this.queue), latest);
    if (latestRef === ref) return;
    const { state } = await jobs.find(latestRef);
    if (state !== "done" && state !== "dead") throw new PicoError("conflict", describeIdConflict(dead.record, latestRef));
  }

  /** Runs the first part for the descendants of all dead letters. The letters themselves are left to the queue's own redrive. */
  async startWithAllLetters(): Promise<RedrivenPart> {
    await this.queues.jobs(this.queue).checkRedrive();
    if (!(await this.queues.hasSteps(this.queue))) return NOTHING;
    return { ...NOTHING, ...(await this.#findNext(null, { roots: [], letters: null, path: [] })) };
  }

  async resume(cursor: RedriveCursor): Promise<RedrivenPart> {
    try {
      return await this.#resume(cursor);
    } catch (error) {
      throw this.#hasRedriven ? afterPartialEffect(error) : error;
    }
  }

  /** Runs all parts for one job. */
  async runToEnd(ref: string, retryTag?: string): Promise<Pick<RedrivenPart, "redriven" | "skipped">> {
    let { redriven, skipped, next } = await this.startWithJob(ref, retryTag);
    while (next !== null) {
      const part = await this.resume(next);
      redriven += part.redriven;
      skipped = [...skipped, ...part.skipped];
      next = part.next;
    }
    return { redriven, skipped };
  }

  async #resume({ root, retries, walk }: RedriveCursor): Promise<RedrivenPart> {
    await this.queues.jobs(this.queue).checkRedrive();
    if (root !== null) {
      // The descendants must not run if the job has been discarded meanwhile, or another has taken its id.
      const job = await lookUpMember(this.queues, { queue: this.queue, ref: root.ref }, "replacedBy");
      if (job?.death?.retryTag !== root.tag) return { ...NOTHING, unchanged: retries.flatMap(({ jobs }) => jobs).length };
      await this.#requireFreeId(job);
    }
    const counts = { redriven: 0, unchanged: 0 };
    const deadlineMs = this.clock.monotonicMs() + RETRIES_MS_MAX;
    for (const [at, { queue, jobs }] of retries.entries()) {
      if (at > 0 && this.clock.monotonicMs() >= deadlineMs)
        return { ...counts, skipped: [], next: { root, retries: retries.slice(at), walk } };
      await mapConcurrently(jobs, CONCURRENT_RETRIES_MAX, async ({ ref, tag }) => {
        const { changed } = await this.queues.jobs(queue).retryIf(ref, tag);
        this.#hasRedriven ||= changed;
        counts[changed ? "redriven" : "unchanged"] += 1;
      });
    }
    return { ...NOTHING, ...counts, ...(walk !== null && (await this.#findNext(root, walk))) };
  }

  /** Finds the jobs for the next part, and checks the token's rights in their queues. */
  async #findNext(root: RedriveCursor["root"], from: WalkPosition): Promise<Pick<RedrivenPart, "skipped" | "next">> {
    const { members, skipped, next: walk } = await new FamilyWalk(this.queues, this.queue, from, root === null).visit(JOBS_PER_PART_MAX);
    const dead = members.filter(({ death }) => death !== null);
    const orderedQueues = new Set<string>();
    for (const queue of new Set(dead.map((member) => member.queue))) {
      await this.queues.jobs(queue).checkRedrive();
      if ((await this.queues.info(queue)).settings.ordered) orderedQueues.add(queue);
    }
    await this.#withholdLetters(`redrive ${root?.ref ?? this.queue}`, dead, { areAll: root !== null && walk === null });
    const retries = toRedriveOrder(members, orderedQueues).flatMap(toRetryGroups);
    return { skipped, next: retries.length === 0 && walk === null ? null : { root, retries, walk } };
  }

  /**
   * In an ordered dead-letter queue, each redrive frees its key for the next dead letter, which may be about to be redriven too. That
   * letter may be of another queue, since several can share a dead-letter queue. Unless these members are all that are left, the others are
   * not known yet, so all letters of their queues are withheld.
   */
  async #withholdLetters(id: string, dead: readonly Member[], { areAll }: { readonly areAll: boolean }): Promise<void> {
    const withKeys = dead.filter(({ keyHash }) => keyHash !== null);
    if (!areAll && withKeys.length > 0) {
      for (const queue of new Set([this.queue, ...withKeys.map((member) => member.queue)]))
        await this.queues.jobs(queue).withholdAllLetters(id);
      return;
    }
    const sharingKeys = [...Map.groupBy(withKeys, ({ keyHash }) => keyHash).values()].filter((ofKey) => ofKey.length > 1);
    for (const [queue, members] of Map.groupBy(sharingKeys.flat(), (member) => member.queue)) {
      const refs = members.map(({ ref }) => ref);
      for (let at = 0; at < refs.length; at += WITHHELD_PER_CALL_MAX) {
        await this.queues.jobs(queue).withholdLetters(id, refs.slice(at, at + WITHHELD_PER_CALL_MAX));
      }
    }
  }
}

/** Leaves out the members that are alive. */
function toRetryGroups(members: readonly Member[]): RetryGroup[] {
  const groups: RetryGroup[] = [];
  for (const [queue, ofQueue] of Map.groupBy(members, (member) => member.queue)) {
    const jobs = ofQueue.flatMap(({ ref, death }) => (death === null ? [] : [{ ref, tag: death.retryTag }]));
    for (let at = 0; at < jobs.length; at += CONCURRENT_RETRIES_MAX)
      groups.push({ queue, jobs: jobs.slice(at, at + CONCURRENT_RETRIES_MAX) });
  }
  return groups;
}
