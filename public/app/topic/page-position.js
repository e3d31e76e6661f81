/**
 * Where a page of a topic's records is, as the parameter `position` of its address has it:
 *
 *   (none)                     the newest records
 *   first                      the oldest records
 *   time:MS                    the records from this time on
 *   before:SEGMENT:OFFSET:MS   the records that precede this one
 *   anything else              a position from the node
 */
import { nodeNowMs } from "../node-clock.js";
import { PAGE_LIMITS } from "../pages/record-controls.js";
import { timeParameter } from "../streams-api.js";
import { readTopic } from "./api.js";
import { readEarlier } from "./earlier-records.js";

export const FIRST_POSITION = "first";
/** No record is this far ahead of the node's clock. */
const FUTURE_MS = 86_400_000;

export const positionAtTime = (ms) => `time:${Math.max(0, ms)}`;
export const positionBefore = ({ segment, seq, timestamp }) => `before:${segment}:${seq}:${timestamp}`;

/** Returns the page as `readTopic` does, with `isFirst` if no record is known to precede it. */
export async function readPageAt(name, position, signal) {
  if (position === null) return readNewest(name, signal);
  const [, segment, seq, timestamp] = /^before:(\d+):(\d+):(\d{1,14})$/.exec(position)?.map(Number) ?? [];
  if (segment === undefined) {
    return { ...(await readTopic({ name, start: startOf(position), ...PAGE_LIMITS, signal })), isFirst: position === FIRST_POSITION };
  }
  const earlier = await readEarlier(name, { segment, seq, timestamp }, PAGE_LIMITS.count, signal);
  return earlier.records.length === 0 ? readPageAt(name, FIRST_POSITION, signal) : earlier;
}

/** The node's `last` counts offsets, so it finds no record if the newest ones were erased or aborted. */
async function readNewest(name, signal) {
  const page = await readTopic({ name, start: { last: PAGE_LIMITS.count }, ...PAGE_LIMITS, signal });
  if (page.records.length > 0) return { ...page, isFirst: false };
  const { records, isFirst } = await readEarlier(name, { timestamp: nodeNowMs() + FUTURE_MS }, PAGE_LIMITS.count, signal);
  return { ...page, records, isFirst };
}

function startOf(position) {
  if (position === FIRST_POSITION) return { seq: 0 };
  const [, ms] = /^time:(\d{1,14})$/.exec(position) ?? [];
  return ms === undefined ? { position } : { since: timeParameter(Number(ms)) };
}
