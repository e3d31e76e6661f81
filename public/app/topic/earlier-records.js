/** Pages backwards through a topic, which can be read only forwards. */
import { searchPage } from "../search/api.js";
import { timeParameter } from "../streams-api.js";
import { readTopic } from "./api.js";

const WIDENING = 4;
const READ_LIMITS = { count: 1000, bytes: 4 * 1024 * 1024 };

/**
 * Returns a page of up to `count` records that precede `anchor`, as `readTopic` does, with `isFirst`. It looks further back if gaps or new
 * records leave it with too few.
 */
export async function readEarlier(name, anchor, count, signal) {
  const countSince = async (ms) => (await searchPage(name, { since: timeParameter(ms), count: 1 }, signal)).total;
  const [total, later] = await Promise.all([0, anchor.timestamp].map(countSince));
  const isReached = ({ segment, seq, timestamp }) => timestamp > anchor.timestamp || (segment === anchor.segment && seq >= anchor.seq);
  for (let margin = 2 * count; ; margin *= WIDENING) {
    const isFromStart = later + margin >= total;
    const { records, position } = await readUpTo(name, isFromStart ? { seq: 0 } : { last: later + margin }, isReached, count + 1, signal);
    if (!isFromStart && records.length <= count) continue;
    return { records: records.slice(-count), position, isFirst: records.length <= count, isUpToDate: false, isClosed: false };
  }
}

/** Returns the last `count` records from `first` up to the one that `isReached`, and the position after them. */
async function readUpTo(name, first, isReached, count, signal) {
  let records = [];
  let start = first;
  // One record is enough to get a position, which stays in place while the topic grows.
  let limits = { ...READ_LIMITS, count: 1 };
  while (true) {
    const page = await readTopic({ name, start, ...limits, signal });
    const end = page.records.findIndex(isReached);
    if (end === 0) return { records, position: start.position };
    // A position comes only with the end of a page, so this one is read again up to there.
    const read = end < 0 ? page : await readTopic({ name, start, ...limits, count: end, signal });
    records = records.concat(read.records).slice(-count);
    if (read.records.length === end || read.isUpToDate) return { records, position: read.position };
    start = { position: read.position };
    limits = READ_LIMITS;
  }
}
