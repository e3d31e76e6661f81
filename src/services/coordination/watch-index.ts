/** Finds the coordinators that watch a name, at a cost that does not depend on how many others there are. */
export class WatchIndex<Watcher> {
  readonly #watchers = new Map<string, Set<Watcher>>();
  readonly #names = new Map<Watcher, readonly string[]>();

  /** Replaces the watcher's names. An empty list removes it. */
  set(watcher: Watcher, names: readonly string[]): void {
    for (const name of this.#names.get(watcher) ?? []) {
      const watchers = this.#watchers.get(name);
      watchers?.delete(watcher);
      if (watchers?.size === 0) this.#watchers.delete(name);
    }
    for (const name of names) this.#watchers.set(name, (this.#watchers.get(name) ?? new Set<Watcher>()).add(watcher));
    if (names.length === 0) this.#names.delete(watcher);
    else this.#names.set(watcher, names);
  }

  watchersOf(name: string): Iterable<Watcher> {
    return this.#watchers.get(name) ?? [];
  }
}
