/**
 * Runs a list of cancels or retries, and collects an outcome for each. The caller says how one job is changed.
 *
 * The list is split into slices, with a turn of the event loop between them. The changes of a slice start together, so that their lookups
 * share reads. Those with the same key take effect in the order of the list, and none does after one of them has failed.
 */
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { LookupSlice, type RecordHolder } from "../core/lookup-slice.ts";
import { MissedTurn, Turn } from "../core/turn.ts";
import type { JobChange, ListedChange, ListedOutcome } from "../definitions/queue-service.ts";

/** After this time, no further slice begins, and no change that has had to wait for its turn or for memory. */
const LIST_MS = 2000;

interface ChangeListDeps<Change> {
  readonly clock: Pick<Clock, "monotonicMs" | "soon">;
  readonly sliceSize: number;
  /** Changes one job. It may look the job up at once, but must wait for its turn before it changes anything. */
  readonly apply: (change: Change, turn: Turn, holder: RecordHolder) => Promise<JobChange>;
}

export async function runChangeList<Change extends ListedChange>(
  changes: readonly Change[],
  { clock, sliceSize, apply }: ChangeListDeps<Change>,
): Promise<ListedOutcome[]> {
  const deadlineMs = clock.monotonicMs() + LIST_MS;
  const isTooLate = (): boolean => clock.monotonicMs() >= deadlineMs;
  const latestTurns = new Map<string, Turn>();
  const startedRefs = new Set<string>();
  const lookups = new LookupSlice(() => {
    if (isTooLate()) throw new MissedTurn();
  });

  const run = async (change: Change, holder: RecordHolder): Promise<ListedOutcome> => {
    // Without a key, only a job that is listed twice waits.
    const key = change.key ?? change.ref;
    const turn = new Turn(latestTurns.get(key), isTooLate);
    latestTurns.set(key, turn);
    try {
      if (startedRefs.has(change.ref)) await turn.waitUntilApplied();
      startedRefs.add(change.ref);
      const outcome = await apply(change, turn, holder);
      turn.end({ hasFailed: false });
      return outcome;
    } catch (error) {
      turn.end({ hasFailed: true });
      if (error instanceof MissedTurn) return null;
      if (!isPicoError(error)) throw error;
      return { error: { code: error.code, message: error.message, details: error.details } };
    }
  };

  const outcomes: ListedOutcome[] = [];
  while (outcomes.length < changes.length && !isTooLate()) {
    const slice = changes.slice(outcomes.length, outcomes.length + sliceSize);
    for (const result of await Promise.allSettled(slice.map((change) => lookups.run((holder) => run(change, holder))))) {
      if (result.status === "rejected") throw result.reason;
      outcomes.push(result.value);
    }
    // Reads from the cache never wait for I/O, so the loop would block other requests.
    if (outcomes.length < changes.length) await new Promise<void>((resolve) => clock.soon(resolve));
  }
  return changes.map((_, at) => outcomes[at] ?? null);
}

export function isJobChange(outcome: ListedOutcome | undefined): outcome is JobChange {
  return outcome !== null && outcome !== undefined && "changed" in outcome;
}
