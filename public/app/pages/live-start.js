/** Where a live tail starts: a few records before the end, so that it is not empty. The last offsets may have none, as after an erasure. */
import { StreamCursor, TopicCursor } from "../live-cursors.js";
import { readBackward } from "../record-paging.js";
import { readRecords, timeParameter } from "../streams-api.js";
import { readTopic } from "../topic/api.js";
import { readPageAt } from "../topic/page-position.js";
import { PAGE_LIMITS } from "./record-controls.js";

const RECORDS_BEFORE = 20;

/** If the search fails, the tail starts at the last offsets, and reports any failure of its own. */
export async function firstCursor({ name, segment, head }, signal) {
  if (head.topicKind !== null) {
    const start = await findTopicStart(name, signal).catch(() => null);
    return new TopicCursor(name, start ?? { last: RECORDS_BEFORE });
  }
  const from = await findOffset({ name, segment, head }, signal).catch(() => null);
  return new StreamCursor(name, segment, from ?? Math.max(head.startOffset, head.nextOffset - RECORDS_BEFORE));
}

/** Returns null if there is no record. */
async function findOffset({ name, segment, head: { startOffset, nextOffset } }, signal) {
  if (startOffset === nextOffset) return null;
  const read = (from) => readRecords({ name, segment, from, count: RECORDS_BEFORE, bytes: PAGE_LIMITS.bytes, signal });
  const { records, from } = await readBackward(read, { startOffset, end: nextOffset, count: RECORDS_BEFORE });
  return records.length === 0 ? null : from;
}

/** Returns null if the last offsets have a record, or if there is none at all. */
async function findTopicStart(name, signal) {
  const last = await readTopic({ name, start: { last: RECORDS_BEFORE }, count: 1, bytes: PAGE_LIMITS.bytes, signal });
  if (last.records.length > 0) return null;
  const [first] = (await readPageAt(name, null, signal)).records.slice(-RECORDS_BEFORE);
  return first === undefined ? null : { since: timeParameter(first.timestamp) };
}
