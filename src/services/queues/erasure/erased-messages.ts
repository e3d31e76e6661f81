/**
 * Removes erased messages from the steps of a job that stays. A message has its taker's key and is normally the later job, so both are
 * erased. But a job that was sent after the request can take an earlier one, such as a delayed job or a redriven dead letter.
 *
 * The record stays, with the value null, so the taker's replay finds all its steps at their offsets, and takes no other message instead.
 */
import { MIB } from "../../../lib/units.ts";
import { type JobOrigin, parseRef } from "../../../wire/jobs.ts";
import type { StoredCopy } from "../results/storage/job-stream-eraser.ts";
import type { JobStreamsContext } from "../results/storage/job-streams.ts";
import { withUnknownOrigins } from "../state/format/job-key.ts";
import { fromStepRecord, messageRefOf, toStepRecord } from "../workflows/steps/step-format.ts";
import type { StepStreams } from "../workflows/steps/step-streams.ts";
import type { JobVerdicts } from "./job-verdicts.ts";

const ERASED_VALUE = "null";

/** Returns the message whose body is in this record of a job's steps, or null if there is none. */
export function storedMessageOf(text: string): { readonly ref: string; readonly origin: JobOrigin } | null {
  const ref = messageRefOf(text);
  const origin = ref === null ? null : parseRef(ref);
  if (ref === null || origin === null || fromStepRecord({ text, timestampMs: 0 }).value === ERASED_VALUE) return null;
  return { ref, origin };
}

export class ErasedMessages {
  constructor(
    private readonly context: JobStreamsContext,
    private readonly streams: StepStreams,
    private readonly verdicts: JobVerdicts,
  ) {}

  async areIn(steps: StoredCopy): Promise<boolean> {
    return (await this.#findRefs(steps)).size > 0;
  }

  /** Changes the job's present steps, of which `steps` may be an older copy. Returns false if they cannot be changed. */
  async removeFrom(steps: StoredCopy): Promise<boolean> {
    const refs = await this.#findRefs(steps);
    const withoutMessage = (text: string): string =>
      refs.has(messageRefOf(text) ?? "") ? toStepRecord({ ...fromStepRecord({ text, timestampMs: 0 }), value: ERASED_VALUE }) : text;
    const { eraser } = this.context.jobStreams;
    return this.streams.withLock(steps.name, () => eraser.replaceSteps(steps.name, (texts) => texts.map(withoutMessage)));
  }

  /** Returns the references of the erased messages whose bodies are in the steps. */
  async #findRefs(steps: StoredCopy): Promise<Set<string>> {
    const refs = new Set<string>();
    if (this.context.state.totals.taken === undefined) return refs;
    // A message has its taker's key, but may be a copy from another source.
    const jobKey = steps.jobKey === undefined || steps.jobKey === null ? steps.jobKey : withUnknownOrigins(steps.jobKey);
    for await (const text of steps.texts() ?? this.#read(steps.name)) {
      const message = storedMessageOf(text);
      if (message !== null && (await this.verdicts.of(message.origin, jobKey)) === "erased") refs.add(message.ref);
    }
    return refs;
  }

  async *#read(name: string): AsyncGenerator<string> {
    const { jobStreams } = this.context;
    const tail = (await jobStreams.open(name))?.tail ?? 0;
    for (let next = 0; next < tail; ) {
      const page = await jobStreams.read(name, next, tail, MIB);
      yield* page.records.map(({ text }) => text);
      next = page.next;
    }
  }
}
