/** Checks that each message of a conversation was taken by one job or has run as one, in the order of the sends. */
import { type ChatEvent, isFragile } from "./chats.ts";

export function findChatProblems(sentCounts: ReadonlyMap<string, number>, events: readonly ChatEvent[]): string[] {
  const eventsByKey = Map.groupBy(events, ({ key }) => key);
  return [...sentCounts].flatMap(([key, count]) =>
    findProblems(key, count, eventsByKey.get(key) ?? []).map((problem) => `${key}: ${problem}`),
  );
}

/** Every delivery replays the earlier turns, so the same event may come any number of times. */
function findProblems(key: string, sentCount: number, events: readonly ChatEvent[]): string[] {
  const problems = new Set<string>();
  const firstEvents = new Map<number, ChatEvent>();
  for (const event of events) {
    const first = firstEvents.get(event.number) ?? event;
    firstEvents.set(event.number, first);
    if (describe(first) !== describe(event)) problems.add(`message ${event.number} came in ${describe(first)} and in ${describe(event)}`);
  }
  for (let number = 0; number < sentCount; number++) if (!firstEvents.has(number)) problems.add(`message ${number} is lost`);

  const inTurns = [...firstEvents.values()].sort((left, right) => left.job - right.job || left.turn - right.turn);
  for (const [at, event] of inTurns.entries()) {
    const previous = inTurns[at - 1];
    // A job that has died goes on after the jobs that have run meanwhile.
    if (previous === undefined || (isFragile(key) && previous.job !== event.job)) continue;
    if (describe(previous) === describe(event)) problems.add(`${describe(event)} got both ${previous.number} and ${event.number}`);
    if (previous.number > event.number) problems.add(`message ${previous.number} came before ${event.number}`);
  }
  return [...problems];
}

function describe({ job, turn }: ChatEvent): string {
  return `turn ${turn} of job ${job}`;
}
