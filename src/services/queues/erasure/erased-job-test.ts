/** Tells a queue which of the jobs that it has results or steps of are erased, although their records may be gone. */
import { type CopyOrigins, originMatcher, originsMatcher, sourceTagOf } from "../../../domain/copy-origins.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { tableExportOf } from "../../../metadata/apply/table-scope.ts";
import { type ErasedTarget, runningTargetsOf, targetsWithKey } from "../../../metadata/state/erasure-requests.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import type { QueueContext } from "../core/context.ts";
import type { DeadLetterIndex } from "../dead-letters/lookup-index.ts";
import { copiedSourcesOf } from "../definitions/copied-sources.ts";
import { PRIVATE_SEGMENT_ID } from "../definitions/private-jobs.ts";
import type { KeptJobs } from "../finished/kept/kept-jobs.ts";
import { type ErasureReach, isErasedCopy, readOriginal } from "./erased-copies.ts";

export interface ErasedJobTest {
  /** Whether some request of the running erasure has this key. */
  hasKey(key: Uint8Array): boolean;
  /**
   * Whether the job with this key that was sent at `origin` is erased. It is not if it came after the request, or from another source. If
   * the key is unknown, pass null, and this tells whether a job with one of the keys would be erased. `earlier` has the origins that were
   * stored with the key.
   */
  covers(origin: JobOrigin, key: Uint8Array | null, earlier: CopyOrigins): Promise<boolean>;
  /** Whether a dead letter or a kept job shows that the job at `origin` is erased. */
  names(origin: JobOrigin): Promise<boolean>;
}

interface JobTestDeps {
  readonly letters: DeadLetterIndex;
  readonly kept: KeptJobs;
}

/**
 * In a queue of the erased source, a job's origin decides. In a queue that reads copies, the origins that were stored with the job's key
 * do. If those are incomplete, this looks for the job's record, its dead letter, and its kept job.
 */
export class QueueJobTest implements ErasedJobTest {
  /** The jobs with one of the keys that were left alone, because nothing says any more from which source they came. */
  unattributedCount = 0;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: JobTestDeps,
    private readonly reach: ErasureReach,
  ) {}

  hasKey(key: Uint8Array): boolean {
    return this.#targetsOf(key).length > 0;
  }

  async covers(origin: JobOrigin, key: Uint8Array | null, earlier: CopyOrigins): Promise<boolean> {
    const { view, state } = this.context;
    const { source } = state.config.settings;
    const tag = sourceTagOf(source);
    const rules = this.#targetsOf(key).map((target) => copiedSourcesOf(view, this.reach.scopeId, target, this.reach.laterTags));
    if (rules.some((rule) => originMatcher(rule)({ tag, ...origin }) || originsMatcher(rule)(earlier))) return true;
    if (earlier.isComplete) return false;
    const isErasedSource = rules.some(({ sources }) => sources.some(({ tags }) => tags.includes(tag)));
    const mayBeCopy = !isErasedSource || origin.segmentId === PRIVATE_SEGMENT_ID || this.reach.letterStreams.includes(source);
    if (rules.length === 0 || !mayBeCopy) return false;

    const record = (await readOriginal(this.context, { source, origin })) ?? (await this.#findCopy(origin));
    if (record !== null) return isErasedCopy(this.context, this.reach, record);
    if (isErasedSource || rules.every(({ requestedAtMs }) => origin.timestampMs > requestedAtMs)) return false;
    if (this.reach.laterTags?.includes(tag) === true) return true;
    if (key !== null) this.unattributedCount += 1;
    return false;
  }

  async names(origin: JobOrigin): Promise<boolean> {
    const copy = await this.#findCopy(origin);
    return copy !== null && isErasedCopy(this.context, this.reach, copy);
  }

  async #findCopy(origin: JobOrigin): Promise<StoredRecord | null> {
    const { letters, kept } = this.deps;
    return ((await letters.find(origin)) ?? (await letters.findByFirstOrigin(origin)) ?? (await kept.findByOrigin(origin)))?.record ?? null;
  }

  #targetsOf(key: Uint8Array | null): ErasedTarget[] {
    const running = runningTargetsOf(tableExportOf(this.context.view, this.reach.scopeId));
    return (key === null ? running : targetsWithKey(running, key)).filter(({ isFurther }) => !isFurther);
  }
}
