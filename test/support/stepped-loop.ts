/** The part of a clock that the work queue uses. Time and turns of the event loop pass only when the test says so. */
export class SteppedLoop {
  timeMs = 0;
  #pending: (() => void)[] = [];

  get isIdle(): boolean {
    return this.#pending.length === 0;
  }

  monotonicMs(): number {
    return this.timeMs;
  }

  soon(run: () => void): void {
    this.#pending.push(run);
  }

  turn(): void {
    for (const run of this.#pending.splice(0)) run();
  }
}
