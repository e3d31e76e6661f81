/** A number that starts at 0 and never falls, with the true time of each rise. */
export class RisingValue {
  readonly #rises: { readonly value: number; readonly atMs: number }[] = [];

  get latest(): number {
    return this.#rises.at(-1)?.value ?? 0;
  }

  raise(value: number, atMs: number): void {
    if (value > this.latest) this.#rises.push({ value, atMs });
  }

  before(ms: number): number {
    return this.#rises.findLast(({ atMs }) => atMs < ms)?.value ?? 0;
  }
}
