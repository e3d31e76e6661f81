/**
 * Groups the calls that a program makes without waiting for I/O or a timer in between. A Cloudflare Worker does not say which request
 * is running, but it never switches to another during such a burst.
 */
import { afterMicrotasks } from "./after-microtasks.ts";

export class Burst<Value> {
  #current: Value | null = null;
  #isActive = false;

  constructor(
    private readonly begin: () => Value,
    private readonly onEnd?: (value: Value) => void,
  ) {}

  /** Returns the value that the calls of the current burst share. */
  join(): Value {
    this.#isActive = true;
    if (this.#current !== null) return this.#current;
    const value = this.begin();
    this.#current = value;
    void this.#end(value);
    return value;
  }

  async #end(value: Value): Promise<void> {
    while (this.#isActive) {
      this.#isActive = false;
      await afterMicrotasks();
    }
    this.#current = null;
    this.onEnd?.(value);
  }
}
