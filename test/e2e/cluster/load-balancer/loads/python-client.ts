/** Drives `python_client.py`, in which one Python client writes numbers to some targets and reads them back. */
import { join } from "node:path";
import { PythonProcess } from "../../../../support/python-process.ts";
import { pythonWithSources } from "../../../python/environments.ts";
import type { Entrance } from "../traffic.ts";

/** A stream and its reader, a topic and a group's member, a queue and its worker, or a queue whose sender waits for the results. */
export type PythonTarget = "stream" | "group" | "queue" | "results";

type PythonEvent = { readonly target: PythonTarget } & (
  | { readonly event: "written" }
  | { readonly event: "failed"; readonly error: string; readonly isOutcomeUnknown: boolean }
  | { readonly event: "delivered"; readonly number: number; readonly place: string }
);

export interface PythonSettings extends Omit<Entrance, "durableStreamsUrl"> {
  /** The stream, topic or queue of each target to use. They must exist. */
  readonly names: Readonly<Partial<Record<PythonTarget, string>>>;
}

export class PythonClient implements AsyncDisposable {
  /** Resolves with the exit code or the signal. */
  readonly ended: Promise<number | string>;
  readonly #program: PythonProcess<PythonEvent>;
  readonly #writes = new Map<PythonTarget, PromiseWithResolvers<void>>();
  readonly #listeners = new Map<PythonTarget, (number: number, place: string) => void>();

  private constructor(command: readonly string[]) {
    this.#program = new PythonProcess(command, (event) => this.#handle(event));
    this.ended = this.#program.ended.finally(() => {
      for (const pending of this.#writes.values()) pending.reject(new Error("the Python client has exited"));
    });
  }

  static async start(settings: PythonSettings): Promise<PythonClient> {
    const interpreter = await pythonWithSources("load-balancer");
    return new PythonClient([...interpreter, join(import.meta.dir, "python_client.py"), JSON.stringify(settings)]);
  }

  get pid(): number {
    return this.#program.child.pid;
  }

  onDelivered(target: PythonTarget, listener: (number: number, place: string) => void): void {
    this.#listeners.set(target, listener);
  }

  /** Resolves once the number is acknowledged. A target takes one write at a time. */
  async write(target: PythonTarget, number: number): Promise<void> {
    if (this.#program.hasExited) throw new Error("the Python client has exited");
    const outcome = Promise.withResolvers<void>();
    this.#writes.set(target, outcome);
    await Promise.all([this.#program.writeLine(`${target} ${number}`), outcome.promise]);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#program[Symbol.asyncDispose]();
  }

  #handle(event: PythonEvent): void {
    const pending = this.#writes.get(event.target);
    if (event.event === "delivered") this.#listeners.get(event.target)?.(event.number, event.place);
    else if (event.event === "written") pending?.resolve();
    else pending?.reject(Object.assign(new Error(event.error), { isOutcomeUnknown: event.isOutcomeUnknown }));
  }
}
