/**
 * A *hold* records that a group or subscription has not read records that a queue would otherwise trim, and since when.
 *
 * Each hold is an option of the queue's hidden stream. It is therefore in the view, where it survives restarts, and where a node can watch
 * it while the queue is not in memory. An older node keeps these options, and ignores them.
 *
 * - The name is `hold:{readerId}:{stream}`.
 * - The value is a JSON object with `positionSum`, `sinceMs` and `isPassedOver`.
 */
import type { OptionsChange } from "../../../metadata/commands/stream-options.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";

const OPTION_NAME = /^hold:(\d+):(.+)$/s;
/** Keeps a command small if thousands of readers change at once. The next trims store the rest. */
const CHANGES_MAX = 200;

export interface Hold {
  /** The id of the reader's hidden stream. */
  readonly readerId: number;
  /** The name of the queue's source, or of its stream of dead letters. */
  readonly stream: string;
  /** The sum of the reader's positions in all partitions. It rises whenever the reader makes progress in any of them. */
  readonly positionSum: number;
  /** The cluster's time since which the reader has been behind without progress. */
  readonly sinceMs: number;
  /** The queue has given up waiting. The hold is kept so that the next jobs do not wait for the same reader all over again. */
  readonly isPassedOver: boolean;
}

export function holdsOf(queue: StreamEntry | null): Hold[] {
  return Object.entries(queue?.settings.options ?? {}).flatMap(([name, value]): Hold[] => {
    const [, readerId, stream] = OPTION_NAME.exec(name) ?? [];
    return stream === undefined ? [] : [{ readerId: Number(readerId), stream, ...JSON.parse(String(value)) }];
  });
}

/** Returns the holds of the readers that the queue is still waiting for. */
export function activeHoldsOf(queue: StreamEntry | null): Hold[] {
  return holdsOf(queue).filter(({ isPassedOver }) => !isPassedOver);
}

/** Returns the change of options that turns one list of holds into another, or null if they are the same. */
export function changeOfHolds(before: readonly Hold[], after: readonly Hold[]): OptionsChange | null {
  const stored = new Map(before.map(toOption));
  const wanted = new Map(after.map(toOption));
  // New holds come first, so that the changes of busy readers cannot keep an abandoned reader's time from ever starting.
  const added = [...wanted].filter(([name]) => !stored.has(name));
  const changed = [...stored].flatMap(([name, value]) => (wanted.get(name) === value ? [] : [[name, wanted.get(name) ?? null] as const]));
  const changes = [...added, ...changed];
  return changes.length === 0 ? null : Object.fromEntries(changes.slice(0, CHANGES_MAX));
}

function toOption({ readerId, stream, positionSum, sinceMs, isPassedOver }: Hold): [name: string, value: string] {
  return [`hold:${readerId}:${stream}`, JSON.stringify({ positionSum, sinceMs, isPassedOver })];
}
