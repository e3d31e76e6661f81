/**
 * Maps the items with at most `limit` calls in flight, started in order, and resolves with the results in that order. After
 * the first rejection no more calls start. The error is thrown once the calls in flight have settled, so no work outlives this
 * function.
 */
export async function mapConcurrently<Item, Result>(
  items: readonly Item[],
  limit: number,
  map: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  if (items.length === 0) return [];
  const [first] = items;
  // Fast path for the common case of a single item.
  if (items.length === 1 && first !== undefined) return [await map(first)];
  const results: Result[] = [];
  const remaining = items.entries();
  let hasFailed = false;
  const work = async (): Promise<void> => {
    for (const [at, item] of remaining) {
      try {
        results[at] = await map(item);
      } catch (error) {
        hasFailed = true;
        throw error;
      }
      if (hasFailed) return;
    }
  };
  const workers = await Promise.allSettled(Array.from({ length: Math.min(limit, items.length) }, work));
  for (const worker of workers) if (worker.status === "rejected") throw worker.reason;
  return results;
}
