/**
 * Passes the events of a job's output to the callbacks of `PicoJob.result`.
 *
 * `onAttempt` tells the caller to discard what it has collected. But only a part of the job then runs again: the code outside steps after
 * a new start, or one step after it has failed. So the other reports are passed on again from memory. Each goes to its old position, as
 * the part that runs again gets there. For example, a handler reports "Title", and its step reports "Text". In the next delivery, "Text" is
 * held back until the handler has made one report. The output has only the numbers of the reports that a replay repeats, so those too come
 * from memory.
 */
import { elementsOf, membersOf } from "../../lib/encoding/json-text.ts";

export interface ProgressCallbacks {
  readonly onAttempt: ((attempt: number) => unknown) | undefined;
  readonly onProgress: ((value: unknown) => unknown) | undefined;
  readonly skipRepeats: boolean;
  readonly parse: (json: string) => unknown;
}

interface Report {
  /** The step that has made the report, or null if it was made outside steps. */
  readonly step: string | null;
  /** Null if this only marks the position of a report that will be made again. */
  readonly json: string | null;
}

export class ProgressFollower {
  /** The reports since the last call of `onAttempt`. */
  #passed: Report[] = [];
  /** The reports that are still to be passed on again, with the next one last. */
  #held: Report[] = [];
  /** The attempt in which each step has last reported. A step that has crashed repeats its number, so this includes `#startCount`. */
  readonly #runByStep = new Map<string, string>();
  /** The reports from outside steps, by the numbers that `repeated` events use. */
  readonly #numbered: Report[] = [];
  #startCount = 0;

  constructor(private readonly callbacks: ProgressCallbacks) {}

  /** Takes the JSON text of an array of events, and calls their callbacks one at a time. */
  async follow(events: string): Promise<void> {
    const { onAttempt, onProgress, skipRepeats } = this.callbacks;
    for (const event of elementsOf(events)) {
      const members = membersOf(event);
      if (skipRepeats && members.get("repeat") === "true") continue;
      const type = members.get("type");
      const attempt = Number(members.get("attempt"));
      if (type === '"started"') {
        this.#startCount += 1;
        await this.#startOver(null, attempt);
      } else if (type === '"step_failed"') {
        await this.#startOver(JSON.parse(members.get("step") ?? "null"), attempt);
      } else if (type === '"repeated"') {
        const reports = this.#numbered.slice(Number(members.get("from")), Number(members.get("to")));
        for (const report of reports) await this.#addReport(report, attempt);
      } else if (type === '"progress"' && onAttempt === undefined) {
        await this.#notify(members.get("value") ?? "null");
      } else if (type === '"progress"' && onProgress !== undefined) {
        const report = { step: JSON.parse(members.get("step") ?? "null"), json: members.get("value") ?? "null" };
        if (report.step === null && members.get("repeat") !== "true") this.#numbered.push(report);
        await this.#addReport(report, attempt);
      }
    }
  }

  /** Passes on all reports that are held back. Call it when the job has ended. */
  async releaseAll(): Promise<void> {
    this.#held = this.#held.filter(({ json }) => json !== null);
    await this.#releaseNext();
  }

  async #addReport(report: Report, attempt: number): Promise<void> {
    const { step } = report;
    if (step !== null) {
      const run = `${this.#startCount} ${attempt}`;
      const earlierRun = this.#runByStep.get(step) ?? run;
      this.#runByStep.set(step, run);
      if (earlierRun !== run) await this.#startOver(step, attempt);
    }
    // If another part of the job reports, the part that ran again is over, although it has made fewer reports than before.
    if (this.#held.at(-1)?.step === step) this.#held.pop();
    else await this.releaseAll();
    await this.#pass(report);
    await this.#releaseNext();
  }

  /** Drops the reports of the part that runs again, and begins to pass on the others. */
  async #startOver(step: string | null, attempt: number): Promise<void> {
    const reports = [...this.#held, ...this.#passed.reverse()];
    this.#held = reports.flatMap((report): Report[] => {
      if (report.step === step) return [{ step, json: null }];
      return report.json === null ? [] : [report];
    });
    this.#passed = [];
    await this.callbacks.onAttempt?.(attempt);
    await this.#releaseNext();
  }

  /** Passes on the held reports up to the next that will be made again. */
  async #releaseNext(): Promise<void> {
    for (let report = this.#held.at(-1); report !== undefined && report.json !== null; report = this.#held.at(-1)) {
      this.#held.pop();
      await this.#pass(report);
    }
  }

  async #pass(report: Report): Promise<void> {
    if (this.callbacks.onProgress === undefined || report.json === null) return;
    this.#passed.push(report);
    await this.#notify(report.json);
  }

  async #notify(json: string): Promise<void> {
    const { onProgress, parse } = this.callbacks;
    await onProgress?.(parse(json));
  }
}
