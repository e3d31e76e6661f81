/** Runs a worker in either language, in a process of its own. The process stays for many runs, so that they do not time its warm-up. */
import { join } from "node:path";
import { PythonProcess } from "../../../test/support/python-process.ts";

export const LANGUAGES = ["TypeScript", "Python"] as const;
export type Language = (typeof LANGUAGES)[number];

const PROGRAMS: Readonly<Record<Language, readonly string[]>> = {
  TypeScript: [process.execPath, join(import.meta.dir, "worker.ts")],
  Python: [process.env.PICO_TEST_PYTHON ?? "python3", join(import.meta.dir, "worker.py")],
};

/**
 * A line of the process's input. It runs `jobCount` jobs that do nothing, and stops its worker. Then it prints the milliseconds between the
 * starts of the two timed jobs, which count from 1.
 */
export interface DrainRequest {
  readonly queues: readonly string[];
  readonly slots: number;
  readonly jobCount: number;
  readonly firstTimed: number;
  readonly lastTimed: number;
}

export class WorkerProcess implements AsyncDisposable {
  readonly #process: PythonProcess<number>;
  #timed = Promise.withResolvers<{ readonly elapsedMs: number }>();

  constructor(
    private readonly language: Language,
    url: string,
  ) {
    this.#process = new PythonProcess([...PROGRAMS[language], url], (elapsedMs) => this.#timed.resolve({ elapsedMs }));
  }

  get pid(): number {
    return this.#process.child.pid;
  }

  /** Returns the jobs per second of the middle eight tenths of the jobs, which leaves out the worker's start. */
  async drain(queues: readonly string[], slots: number, jobCount: number): Promise<number> {
    const firstTimed = Math.ceil(jobCount / 10);
    const lastTimed = jobCount - firstTimed + 1;
    const request: DrainRequest = { queues, slots, jobCount, firstTimed, lastTimed };
    this.#timed = Promise.withResolvers();
    await this.#process.writeLine(JSON.stringify(request));
    const outcome = await Promise.race([this.#timed.promise, this.#process.ended]);
    if (typeof outcome !== "object") throw new Error(`the ${this.language} worker has exited with ${outcome}`);
    return ((lastTimed - firstTimed) * 1000) / outcome.elapsedMs;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#process[Symbol.asyncDispose]();
  }
}
