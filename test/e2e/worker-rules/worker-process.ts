/** The process that runs the workers of one language. */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import type { Assignment, Language, StopRequest, WorkerReport } from "./scenario.ts";

export class WorkerProcess implements Disposable {
  readonly #child;
  readonly #waiting = new Map<string, (report: WorkerReport) => void>();

  constructor(
    readonly language: Language,
    [file = "", ...words]: readonly string[],
  ) {
    this.#child = spawn(file, words, { stdio: ["pipe", "pipe", "inherit"] });
    createInterface(this.#child.stdout).on("line", (line) => {
      const report: WorkerReport = JSON.parse(line);
      this.#waiting.get(report.queue)?.(report);
    });
  }

  get hasExited(): boolean {
    return this.#child.exitCode !== null;
  }

  work(assignment: Assignment): Promise<WorkerReport> {
    this.#write(assignment);
    return new Promise((resolve) => this.#waiting.set(assignment.queue, resolve));
  }

  /** Stops the worker whose assignment has this `queue`. */
  stop(queue: string): void {
    this.#write({ stop: queue });
  }

  #write(line: Assignment | StopRequest): void {
    if (!this.hasExited) this.#child.stdin.write(`${JSON.stringify(line)}\n`);
  }

  [Symbol.dispose](): void {
    this.#child.kill("SIGKILL");
  }
}
