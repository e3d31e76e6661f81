/** Remembers the keys of a store that were written by a create whose caller had already given up or died. */
import type { World } from "../world/world.ts";

export class LateCreates {
  /** The true time of each key's last create, if that was late. */
  readonly #arrivalsMs = new Map<string, number>();
  readonly #deletedKeys = new Set<string>();

  constructor(private readonly world: World) {}

  noteCreate(key: string, isLate: boolean): void {
    if (isLate) this.#arrivalsMs.set(key, this.world.nowMs);
    else this.#arrivalsMs.delete(key);
  }

  /** Call it even if the key is absent. */
  noteDelete(key: string): void {
    this.#deletedKeys.add(key);
  }

  /** Whether the key has arrived after a delete of it, or could be missing from a listing that was made after `sinceMs`. */
  isUnforeseen(key: string, sinceMs: number): boolean {
    const arrivalMs = this.#arrivalsMs.get(key);
    return arrivalMs !== undefined && (arrivalMs >= sinceMs || this.#deletedKeys.has(key));
  }
}
