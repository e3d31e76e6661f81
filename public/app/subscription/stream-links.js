/** How a subscription follows one stream or topic. */
import { describeSubscription } from "./api.js";

/** Enough for all segments of a topic, as a rule. */
const LINKS_MAX = 1000;

/** Whether the stream is under the subscription's root, which it must be to be linked. */
export function mayFollow({ root }, name) {
  return name.startsWith(`${root}/`);
}

/** Returns `{ status, type, lag }`, with the lag in this stream or topic alone, or null if the subscription does not follow it. */
export async function describeFollowing(subscription, name, signal) {
  const description = mayFollow(subscription, name) ? await describeSubscription(subscription, LINKS_MAX, signal, name) : null;
  if (description === null) return null;
  const { status, type, links, linkCount, lag } = description;
  const own = links.filter((link) => link.name === name);
  if (own.length === links.length) return own.length === 0 ? null : { status, type, lag };
  // A node of an earlier release returns the links of all streams.
  if (own.length > 0) return { status, type, lag: own.reduce((sum, link) => sum + link.lag, 0) };
  if (links.length < linkCount) throw new Error("it follows too many streams to tell");
  return null;
}
