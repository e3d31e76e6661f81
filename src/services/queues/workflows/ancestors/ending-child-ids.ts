/**
 * Keeps a new child from becoming a duplicate of one that is about to be cancelled.
 *
 * Say a user cancels a parent, and at once sends a corrected one, whose children have the same ids. The old children are cancelled in the
 * background, and hold their ids until then. As duplicates, the new children would get them spared, and they would run with the old values.
 * So for the children of other parents, such an id counts as free from the old parent's end on.
 *
 * Nothing is cancelled here, because the fate `ending` may yet prove wrong. At worst both children run.
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { ignorePicoError } from "../../../../lib/errors.ts";
import type { QueueContext } from "../../core/context.ts";
import { freeHeldId } from "../../core/endings/ended-ids.ts";
import { callerOf, hasChildId, jobIdOf } from "../../definitions/record-headers.ts";
import type { Jobs } from "../../jobs/jobs.ts";
import { digestOf } from "../../state/deduplication/job-ids.ts";
import type { ChildCanceller } from "../children/child-canceller.ts";
import { type Fate, hasEnded, type StoppingFate, UNKNOWN } from "../children/fate.ts";
import { type FateRequests, PARENT_GENERATION } from "./fate-requests.ts";

/** Each lookup holds a job's record. */
const CONCURRENT_LOOKUPS_MAX = 16;

interface EndingChildIdsDeps {
  readonly jobs: Jobs;
  readonly fateRequests: FateRequests;
  readonly canceller: ChildCanceller;
}

/** A child whose id its parent's handler has chosen, so that the children of other parents can have it too. */
interface NewChild {
  /** Its index among the reviewed records. */
  readonly index: number;
  readonly digest: string;
  readonly parent: string;
  readonly sentAtMs: number;
}

/** A child that repeats the id of an earlier record, which another parent has sent. */
interface UnreadRepeat extends NewChild {
  readonly earlierParent: string;
}

type FindFate = (parent: string) => Promise<Fate>;

export class EndingChildIds {
  constructor(
    private readonly context: QueueContext,
    private readonly deps: EndingChildIdsDeps,
  ) {}

  /** Whether `review` has anything to check in these records of the source. */
  needReview(records: readonly StoredRecord[]): boolean {
    const children = this.#childrenIn(records);
    return children.some(({ digest }) => this.context.state.ids.holderOf(digest) !== undefined) || unreadRepeatsIn(children).length > 0;
  }

  /**
   * Frees the ids that these records take over, and returns how many of the records may be ingested now. An id can be freed only once its
   * job is ingested, so a record that takes it from an earlier one of them needs another review.
   */
  async review(records: readonly StoredRecord[]): Promise<number> {
    const children = this.#childrenIn(records);
    const findFate = this.#askOncePerParent();
    // An old child whose record cannot be read keeps its id, and must not stall the queue.
    await mapConcurrently(children, CONCURRENT_LOOKUPS_MAX, (child) => this.#freeIfEnding(child, findFate).catch(ignorePicoError));
    const repeats = unreadRepeatsIn(children);
    const earlierParents = repeats.map(({ earlierParent }) => earlierParent);
    const fates = await this.deps.fateRequests.ask(earlierParents, PARENT_GENERATION);
    const takeover = repeats.find(({ earlierParent, sentAtMs }) => hasEndedBefore(fates.get(earlierParent) ?? UNKNOWN, sentAtMs));
    return takeover?.index ?? records.length;
  }

  /** Returns when the parent ended, or null if none of its children will be cancelled. */
  async findEndMs(parent: string): Promise<number | null> {
    const fate = await this.#findFate(parent);
    return hasEnded(fate) ? fate.atMs : null;
  }

  #childrenIn(records: readonly StoredRecord[]): NewChild[] {
    const { state } = this.context;
    const children: NewChild[] = [];
    if (state.config.settings.deduplicationMs === 0) return children;
    for (const [index, record] of records.entries()) {
      const parent = record.headers.length === 0 ? null : callerOf(record);
      if (parent === null || hasChildId(record, parent)) continue;
      const id = jobIdOf(record);
      if (id !== null) children.push({ index, digest: digestOf(id), parent, sentAtMs: record.timestampMs });
    }
    return children;
  }

  async #freeIfEnding(child: NewChild, findFate: FindFate): Promise<void> {
    const { state } = this.context;
    const holder = state.ids.holderOf(child.digest);
    if (holder === undefined) return;
    const { segmentId, offset, timestampMs } = holder;
    const found = await this.deps.jobs.findLatest({ segmentId, offset, timestampMs });
    const parent = found === null ? null : callerOf(found.job.record);
    if (found === null || parent === null || parent === child.parent) return;
    const fate = await findFate(parent);
    if (!hasEndedBefore(fate, child.sentAtMs) || this.deps.canceller.judge(found, parent, fate) === "start") return;
    freeHeldId(state, holder, { fromMs: Math.floor(fate.atMs) + 1, toMs: child.sentAtMs + 1 });
  }

  #askOncePerParent(): FindFate {
    const fates = new Map<string, Promise<Fate>>();
    return (parent) => {
      const fate = fates.get(parent) ?? this.#findFate(parent);
      fates.set(parent, fate);
      return fate;
    };
  }

  async #findFate(parent: string): Promise<Fate> {
    return (await this.deps.fateRequests.ask([parent], PARENT_GENERATION)).get(parent) ?? UNKNOWN;
  }
}

function unreadRepeatsIn(children: readonly NewChild[]): UnreadRepeat[] {
  const parentsByDigest = new Map<string, string>();
  const repeats: UnreadRepeat[] = [];
  for (const child of children) {
    const earlierParent = parentsByDigest.get(child.digest) ?? child.parent;
    if (earlierParent !== child.parent) repeats.push({ ...child, earlierParent });
    parentsByDigest.set(child.digest, child.parent);
  }
  return repeats;
}

function hasEndedBefore(fate: Fate, atMs: number): fate is StoppingFate {
  return hasEnded(fate) && fate.atMs < atMs;
}
