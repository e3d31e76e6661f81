/** Polls what changes rarely, or costs the node more than a page's other requests. */
import { isDenied } from "../requests.js";

const POLLS_PER_READ = 3;

/**
 * Calls `read` at every third poll of the node feed, unless it is in flight. Returns a function that calls it now, or else once more after
 * the call in flight, which may have missed an action. A failure leaves the page as it is.
 */
export function pollSlowly(read, feed, signal) {
  let pollCount = 0;
  let isInFlight = false;
  let isWantedAgain = false;
  /** A token's scope never changes, so a denied read is not repeated. */
  let isForbidden = false;
  const readNow = async () => {
    isWantedAgain = isInFlight;
    if (isInFlight || isForbidden || document.hidden || signal.aborted) return;
    isInFlight = true;
    const [{ reason }] = await Promise.allSettled([read()]);
    isInFlight = false;
    isForbidden = isDenied(reason);
    if (isWantedAgain) await readNow();
  };
  feed.listen(() => {
    pollCount += 1;
    if (feed.link === "live" && pollCount % POLLS_PER_READ === 0 && !isInFlight) void readNow();
  }, signal);
  return readNow;
}
