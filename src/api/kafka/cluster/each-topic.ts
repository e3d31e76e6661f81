/** Runs an administrative request, whose topics succeed or fail one by one. */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { toKafkaError } from "../error-mapping.ts";
import type { KafkaContext } from "../handler.ts";
import { NAMED_TOPICS_MAX } from "../limits.ts";
import { ERROR_CODES, KafkaError } from "../wire/errors.ts";
import { awaitFreshView } from "./topic-lookup.ts";

export const CONCURRENT_CHANGES_MAX = 64;

export interface Outcome {
  readonly errorCode: number;
  readonly errorMessage: string | null;
}

export interface Steps<Item, Identity, Details> {
  /** The fields that identify the item in the response. Items with the same ones are refused, as in Kafka. */
  identify(item: Item): Identity;
  /** A request that changes nothing may repeat an item. */
  readonly isReadOnly?: boolean;
  /** Returns the further fields of a success. */
  run(item: Item): Promise<Details>;
}

/** Throws, which closes the connection, because a response with an error for each would be as large. */
export function checkCount(items: readonly unknown[], limit: number = NAMED_TOPICS_MAX): void {
  if (items.length <= limit) return;
  throw new KafkaError("INVALID_REQUEST", `a request names ${items.length} topics, the limit is ${limit}`);
}

export async function forEachTopic<Item, Identity extends object, Details extends object>(
  context: KafkaContext,
  items: readonly Item[],
  { identify, isReadOnly = false, run }: Steps<Item, Identity, Details>,
): Promise<(Identity & Outcome & Partial<Details>)[]> {
  checkCount(items);
  await awaitFreshView(context);
  const groups = [...Map.groupBy(items, (item, index) => (isReadOnly ? index : JSON.stringify(identify(item)))).values()];
  return mapConcurrently(groups, CONCURRENT_CHANGES_MAX, async (group) => {
    const item = group[0] as Item;
    let details: Partial<Details> = {};
    let error: KafkaError | null = null;
    try {
      if (group.length > 1) throw new KafkaError("INVALID_REQUEST", "the request names this more than once");
      details = await run(item);
    } catch (cause) {
      error = toKafkaError(context, cause);
    }
    return { ...identify(item), errorCode: error?.errorCode ?? ERROR_CODES.NONE, errorMessage: error?.message ?? null, ...details };
  });
}
