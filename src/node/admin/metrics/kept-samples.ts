/**
 * Keeps metrics from loading every queue or group on a node that is short of memory. One that is not in memory keeps its last sample.
 * Only a few are loaded in each round, so that the metrics still follow a backlog that grows while no worker runs.
 */

/** This many of the oldest samples are renewed in each round, and as many first samples are taken. */
const LOADS_PER_ROUND = 20;
/** A younger sample is not worth a load. */
const AGE_ROUNDS_MIN = 4;

interface Kept<Sample> {
  readonly sample: Sample;
  readonly takenInRound: number;
}

export class KeptSamples<Sample> {
  /** Both are by name, and have those that were asked for in this round or the one before. */
  #current = new Map<string, Kept<Sample>>();
  #previous = new Map<string, Kept<Sample>>();
  #dueNames = new Set<string>();
  #firstSamplesLeft = 0;
  #round = 0;

  beginRound(): void {
    this.#round += 1;
    this.#previous = this.#current;
    this.#current = new Map();
    const old = [...this.#previous].filter(([, { takenInRound }]) => this.#round - takenInRound >= AGE_ROUNDS_MIN);
    old.sort(([, left], [, right]) => left.takenInRound - right.takenInRound);
    this.#dueNames = new Set(old.slice(0, LOADS_PER_ROUND).map(([name]) => name));
    this.#firstSamplesLeft = LOADS_PER_ROUND;
  }

  /** Returns null if there is no sample yet, and this round may load no more. */
  async get(name: string, isCostly: boolean, take: () => Promise<Sample>): Promise<Sample | null> {
    let kept = this.#current.get(name) ?? this.#previous.get(name);
    if (!isCostly || (kept === undefined ? this.#allowFirstSample() : this.#dueNames.delete(name))) {
      kept = { sample: await take(), takenInRound: this.#round };
    }
    if (kept === undefined) return null;
    this.#current.set(name, kept);
    return kept.sample;
  }

  #allowFirstSample(): boolean {
    this.#firstSamplesLeft -= 1;
    return this.#firstSamplesLeft >= 0;
  }
}
