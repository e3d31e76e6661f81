/** Warns a loop that commits by itself if it has not committed the end of a segment, because the segment's children wait for that. */
import { type ClientClock, type ClientTimer, printWarning } from "../core/environment.ts";
import type { HeldUnit } from "./held-unit.ts";
import { formatUnit } from "./unit-name.ts";

/** A loop may collect batches, and commit them a little later. */
const WARNING_DELAY_MS = 30_000;

export class UncommittedEnds {
  readonly #ends = new Map<HeldUnit, { readonly position: number; readonly timer: ClientTimer }>();
  readonly #clock: ClientClock;

  constructor(clock: ClientClock) {
    this.#clock = clock;
  }

  watch(unit: HeldUnit, position: number): void {
    const mayHaveChildren = unit.segment !== null && unit.unit === formatUnit(unit.name, "elastic", unit.segment);
    if (!mayHaveChildren || unit.committed >= position) return;
    this.#ends.set(unit, { position, timer: this.#clock.schedule(WARNING_DELAY_MS, () => this.#check(unit, position)) });
  }

  forget(unit: HeldUnit): void {
    this.#ends.get(unit)?.timer.cancel();
    this.#ends.delete(unit);
  }

  forgetAll(): void {
    for (const unit of this.#ends.keys()) this.forget(unit);
  }

  checkAll(): void {
    for (const [unit, { position }] of this.#ends) this.#check(unit, position);
  }

  #check(unit: HeldUnit, position: number): void {
    this.forget(unit);
    if (unit.committed >= position) return;
    printWarning(`the end of ${unit.unit} is not committed, so no segment after it is read; call commit() on each batch that has isEnd`);
  }
}
