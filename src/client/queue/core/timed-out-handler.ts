/** What `working/overrun.ts` needs to know of a handler that runs on after its timeout, whether it has one job or a batch. */
export interface TimedOutHandler {
  /** Resolves when the handler ends: with the job's outcome if that may overrule the timeout, and otherwise with null. */
  readonly ended: Promise<PromiseSettledResult<unknown> | null>;
  /** Whether the handler has read a signal that has aborted, so that it may have stopped halfway. */
  readonly hasNoticed: () => boolean;
}
