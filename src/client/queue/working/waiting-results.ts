/** The results that the server has not stored yet, and whose jobs have given up their slots. */
import type { Written } from "./job-output.ts";

export class WaitingResults {
  readonly #byRef = new Map<string, Promise<Written>>();
  #bytes = 0;

  get count(): number {
    return this.#byRef.size;
  }

  /** The size of the results and their jobs. */
  get bytes(): number {
    return this.#bytes;
  }

  find(ref: string): Promise<Written> | undefined {
    return this.#byRef.get(ref);
  }

  /** Counts the result until `writing` has ended, and resolves then. */
  async keep(ref: string, writing: Promise<Written>, bytes: number): Promise<void> {
    this.#byRef.set(ref, writing);
    this.#bytes += bytes;
    await writing;
    this.#byRef.delete(ref);
    this.#bytes -= bytes;
  }
}
