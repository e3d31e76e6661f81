/** All of a browser's tabs share six connections per host, so a page that needs many requests sends only this many at a time. */
const REQUESTS_MAX = 3;

/** Like `Promise.all(items.map(run))`. After a rejection, no further item is started. */
export async function mapLimited(items, run) {
  const results = [];
  let next = 0;
  const work = async () => {
    try {
      for (let at = next++; at < items.length; at = next++) results[at] = await run(items[at]);
    } catch (error) {
      next = items.length;
      throw error;
    }
  };
  await Promise.all(Array.from({ length: REQUESTS_MAX }, work));
  return results;
}
