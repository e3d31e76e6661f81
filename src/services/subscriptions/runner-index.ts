/** Finds the subscriptions that follow a stream, at a cost that does not depend on how many others there are. */
import type { Runner } from "./runner.ts";

export class RunnerIndex {
  readonly #byPrefix = new Map<string, Set<Runner>>();
  readonly #prefixes = new Map<Runner, readonly string[]>();

  /** Call it again when the runner's explicit links have changed. */
  add(runner: Runner): void {
    this.remove(runner);
    const { prefixes } = runner.links.selection;
    for (const prefix of prefixes) this.#byPrefix.set(prefix, (this.#byPrefix.get(prefix) ?? new Set<Runner>()).add(runner));
    this.#prefixes.set(runner, prefixes);
  }

  remove(runner: Runner): void {
    for (const prefix of this.#prefixes.get(runner) ?? []) {
      const runners = this.#byPrefix.get(prefix);
      runners?.delete(runner);
      if (runners?.size === 0) this.#byPrefix.delete(prefix);
    }
    this.#prefixes.delete(runner);
  }

  /** A runner may be returned more than once. */
  following(name: string): Runner[] {
    const found: Runner[] = [];
    for (let end = name.length; end >= 0; end = end === 0 ? -1 : name.lastIndexOf("/", end - 1)) {
      for (const runner of this.#byPrefix.get(name.slice(0, end)) ?? []) if (runner.links.selection.includes(name)) found.push(runner);
    }
    return found;
  }
}
