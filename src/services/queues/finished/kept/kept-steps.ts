/**
 * Copies a job's steps into its kept record, and lists them from there. Pure.
 *
 * A step keeps its stored text (`workflows/steps/step-format.ts`), unless its value does not fit. It then ends with `"valueOmitted":true`.
 */
import { KIB } from "../../../../lib/units.ts";
import { nameOfInvalidSignal } from "../../../../wire/invalid-signal.ts";
import type { StepPage } from "../../definitions/queue-service.ts";
import { formatListedStep, formatStep, fromStepRecord, type StoredStep, toStepRecord } from "../../workflows/steps/step-format.ts";

/** A value is left out if it would take the job's steps beyond this size. */
export const VALUES_BYTES_MAX = 512 * KIB;
/** Later steps are left out altogether. */
const STEPS_BYTES_MAX = 768 * KIB;
const VALUE_OMITTED = ',"valueOmitted":true}';

export interface CopiedSteps {
  /** The text of each step, from the first on. */
  readonly texts: readonly string[];
  /** Whether later steps are missing. */
  readonly isPartial: boolean;
}

/** For a job whose steps could not be copied. */
export const OMITTED_STEPS: CopiedSteps = { texts: [], isPartial: true };

export class StepCopyBuilder {
  readonly #texts: string[] = [];
  #sizeBytes = 0;
  #isFull = false;

  /** Call it with each step in order. */
  add(step: StoredStep): void {
    if (this.#isFull) return;
    let text = toStepRecord(step);
    if (step.value !== null && this.#sizeBytes + Buffer.byteLength(text) > VALUES_BYTES_MAX) {
      text = markValueOmitted(toStepRecord({ ...step, value: null }));
    }
    this.#sizeBytes += Buffer.byteLength(text);
    this.#isFull = this.#sizeBytes > STEPS_BYTES_MAX;
    if (!this.#isFull) this.#texts.push(text);
  }

  /** `hasAllRecords` is false if the caller has stopped early. */
  finish({ hasAllRecords }: { readonly hasAllRecords: boolean }): CopiedSteps {
    return { texts: this.#texts, isPartial: this.#isFull || !hasAllRecords };
  }
}

/** Returns a page of copied steps, in the form in which those of an unfinished job are listed (`StepReader.readPage`). */
export function listCopiedSteps(texts: readonly string[], from: number, pageBytes: number, withMarks: boolean): StepPage {
  const parsed = texts.map((text) => ({ step: fromStepRecord({ text, timestampMs: 0 }), lacksValue: text.endsWith(VALUE_OMITTED) }));
  const replaced = new Set(parsed.map(({ step }) => step.replaces));
  const steps: string[] = [];
  let sizeBytes = 0;
  for (const [offset, { step, lacksValue }] of parsed.entries().drop(from)) {
    if (sizeBytes >= pageBytes) return { steps, next: offset, more: true };
    const renamed = replaced.has(offset) ? { ...step, name: nameOfInvalidSignal(step.name, offset) } : step;
    const text = withMarks ? formatStep(renamed) : formatListedStep(renamed);
    steps.push(lacksValue ? markValueOmitted(text) : text);
    sizeBytes += text.length;
  }
  return { steps, next: texts.length, more: false };
}

function markValueOmitted(json: string): string {
  return json.slice(0, -1) + VALUE_OMITTED;
}
