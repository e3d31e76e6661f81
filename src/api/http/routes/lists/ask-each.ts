/** Asks many queues, groups or subscriptions for one request. One that fails or hangs does not keep the others from responding. */
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { type Clock, settlesWithin } from "../../../../lib/clock.ts";
import { isPicoError } from "../../../../lib/errors.ts";

const CONCURRENT_CALLS_MAX = 25;
/** A call gives up its turn after this long, so that those to a node that hangs do not take all turns. */
const TURN_MS = 250;
/** How long the calls may take after the last one has had its turn. */
const WAIT_MS = 5000;

export type Outcome<Value> = { readonly value: Value } | { readonly problem: string };

/** Returns an outcome for each item, in their order. */
export async function askEach<Item, Value>(
  clock: Clock,
  items: readonly Item[],
  ask: (item: Item) => Promise<Value>,
): Promise<Map<Item, Outcome<Value>>> {
  const outcomes = new Map<Item, Outcome<Value>>(items.map((item) => [item, { problem: "it did not respond in time" }]));
  const calls: Promise<void>[] = [];
  const askAndNote = async (item: Item): Promise<void> => {
    try {
      outcomes.set(item, { value: await ask(item) });
    } catch (error) {
      if (!isPicoError(error)) throw error;
      outcomes.set(item, { problem: error.message });
    }
  };
  await mapConcurrently(items, CONCURRENT_CALLS_MAX, (item) => {
    const call = askAndNote(item);
    calls.push(call);
    return settlesWithin(clock, call, TURN_MS);
  });
  const all = Promise.all(calls);
  if (await settlesWithin(clock, all, WAIT_MS)) await all;
  // A copy, because a late call still notes its outcome.
  return new Map(outcomes);
}
