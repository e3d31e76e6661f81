/** Checks one writer of the numbers 0, 1, 2 and so on against its reader. */

/** The fault that is in progress, or whose effects have not passed yet. */
export interface Phase {
  readonly name: string;
  /** False if a node dies or freezes. */
  readonly isGraceful: boolean;
}

export interface HistoryRules {
  /**
   * What the death or the freeze of a node may do to a write. One that is "retried" must still succeed, one that is "restarted" may fail
   * but must resume in time, and a "plain" one may also wait for its whole timeout.
   */
  readonly writes: "retried" | "restarted" | "plain";
  /** A group or a worker may get a number again after a death or a freeze. A worker gets them in any order. */
  readonly reader: "follower" | "group" | "worker";
  /** How long the reader's request waits if there is nothing to read. */
  readonly pollMs: number;
  /** Numbers keep their order only if they are equal modulo this count. @default 1 */
  readonly keyCount?: number;
}

interface Delivery {
  readonly place: string;
  readonly phase: Phase;
}

export class History {
  /** Calls that failed although they must not. */
  readonly failures: string[] = [];
  /** Calls that failed as the rules allow. */
  readonly allowedFailures: string[] = [];
  readonly #problems: string[] = [];
  readonly #acknowledged = new Set<number>();
  /** Their writes have an unknown outcome, so they may be stored late or never. */
  readonly #doubtful = new Set<number>();
  /** In the order of their first deliveries. */
  readonly #delivered = new Map<number, Delivery>();
  #nextNumber = 0;

  constructor(
    readonly name: string,
    readonly rules: HistoryRules,
    private readonly currentPhase: () => Phase,
  ) {}

  get nextNumber(): number {
    return this.#nextNumber;
  }

  get acknowledgedCount(): number {
    return this.#acknowledged.size;
  }

  write(send: (number: number) => Promise<unknown>): Promise<void> {
    return this.writeBatch(1, (numbers) => Promise.all(numbers.map((number) => send(number))));
  }

  /** Writes the next numbers with `send`, and records the outcome. An error with `isOutcomeUnknown: false` claims that none was stored. */
  async writeBatch(count: number, send: (numbers: readonly number[]) => Promise<unknown>): Promise<void> {
    const numbers = Array.from({ length: count }, () => this.#nextNumber++);
    try {
      await send(numbers);
      for (const number of numbers) this.#acknowledged.add(number);
    } catch (error) {
      const { isOutcomeUnknown = true } = error as { isOutcomeUnknown?: boolean };
      if (isOutcomeUnknown) for (const number of numbers) this.#doubtful.add(number);
      const phase = this.currentPhase();
      const isAllowed = !phase.isGraceful && this.rules.writes !== "retried";
      (isAllowed ? this.allowedFailures : this.failures).push(`${new Date().toISOString()} ${phase.name}: ${this.name}: ${error}`);
    }
  }

  /** `place` is where the record or the job is stored. */
  deliver(number: number, place: string): void {
    const phase = this.currentPhase();
    const first = this.#delivered.get(number);
    if (first === undefined) {
      this.#delivered.set(number, { place, phase });
    } else if (first.place !== place) {
      this.#problems.push(`${number} is stored both at ${first.place} and at ${place}`);
    } else if (this.rules.reader === "follower" || (first.phase.isGraceful && phase.isGraceful)) {
      this.#problems.push(`${number} was delivered again during ${phase.name}`);
    }
  }

  hasWrittenFrom(start: number): boolean {
    return this.#acknowledged.values().some((number) => number >= start);
  }

  hasDeliveredFrom(start: number): boolean {
    return this.#delivered.keys().some((number) => number >= start);
  }

  /** Returns the acknowledged numbers below `end` that the reader has not got. */
  missingBelow(end: number): number[] {
    return [...this.#acknowledged].filter((number) => number < end && !this.#delivered.has(number));
  }

  /** Checks a read from the start, after the writes have ended. The live reader saw most records before any node had to recover them. */
  checkStored(numbers: readonly number[]): void {
    this.#problems.push(...this.#problemsIn(numbers).map((problem) => `in a second read, ${problem}`));
  }

  /** Returns what was lost, repeated or reordered. Call it after the writes have ended. */
  problems(): string[] {
    return [...this.#problems, ...this.#problemsIn([...this.#delivered.keys()])].map((problem) => `${this.name}: ${problem}`);
  }

  #problemsIn(numbers: readonly number[]): string[] {
    const problems: string[] = [];
    const found = new Set<number>();
    const lastOfKey = new Map<number, number>();
    for (const number of numbers) {
      if (found.has(number)) problems.push(`${number} is repeated`);
      found.add(number);
      if (this.#doubtful.has(number)) continue;
      if (!this.#acknowledged.has(number)) problems.push(`${number} is stored, although it was rejected or never written`);
      const key = number % (this.rules.keyCount ?? 1);
      const last = lastOfKey.get(key) ?? -1;
      if (number < last && this.rules.reader !== "worker") problems.push(`${number} follows ${last}`);
      lastOfKey.set(key, number);
    }
    for (const number of this.#acknowledged.difference(found)) problems.push(`${number} is lost`);
    return problems;
  }
}
