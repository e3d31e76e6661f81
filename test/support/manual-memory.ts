/** A memory level that the test sets. */
import { boundsOf, type MemoryLevel, type MemoryPressure } from "../../src/domain/memory/memory-level.ts";
import { MIB } from "../../src/lib/units.ts";

export class ManualMemory implements MemoryPressure {
  level: MemoryLevel = "ok";
  usedBytes = 0;
  readonly #listeners = new Set<() => void>();

  constructor(readonly limitBytes = 256 * MIB) {}

  /** Reports a measurement. By default, it is just at the level's threshold. */
  measure(level: MemoryLevel, usedBytes = level === "ok" ? 0 : boundsOf(level, this.limitBytes).beginBytes): void {
    this.level = level;
    this.usedBytes = usedBytes;
    for (const listener of [...this.#listeners]) listener();
  }

  noteTraffic(): void {}

  onMeasured(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }
}
