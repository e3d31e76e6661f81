/** What an answer passes that tells what this owner knows: another node may have taken over since, and know better (DESIGN 4). */
export interface AnswerGate {
  /** What is known may be told now. Costs a look at two clocks: no promise, no allocation. */
  readonly isOpen: boolean;
  /** Resolves when it may be told. Rejects with `unavailable` where that cannot be shown in time. */
  whenOpen(): Promise<void>;
}

/** Of a WAL that nobody else can take over: whoever holds it knows. */
export const OPEN_GATE: AnswerGate = { isOpen: true, whenOpen: () => Promise.resolve() };
