/** Pages backwards through a topic, which can be read only forwards. */
import { searchPage } from "../search/api.js";
import { timeParameter } from "../streams-api.js";
import { readTopic } from "./api.js";

const WIDENING = 4;
const READ_LIMITS = { count: 1000, bytes: 4 * 1024 * 1024 };

/** Returns up to `count` records that precede `anchor`. It looks further back if gaps or new records leave it with too few. */
export async function readEarlier(name, anchor, count, signal) {
  const countSince = async (ms) => (await searchPage(name, { since: timeParameter(ms), count: 1 }, signal)).total;
  const [total, later] = await Promise.all([0, anchor.timestamp].map(countSince));
  const isReached = ({ segment, seq, timestamp }) => timestamp > anchor.timestamp || (segment === anchor.segment && seq >= anchor.seq);
  for (let margin = 2 * count; ; margin *= WIDENING) {
    const isFromStart = later + margin >= total;
    let records = [];
    for (let start = isFromStart ? { seq: 0 } : { last: later + margin }; start !== null; ) {
      const page = await readTopic({ name, start, ...READ_LIMITS, signal });
      const end = page.records.findIndex(isReached);
      records = records.concat(end < 0 ? page.records : page.records.slice(0, end)).slice(-count - 1);
      start = end >= 0 || page.isUpToDate ? null : { position: page.position };
    }
    if (isFromStart || records.length > count) return { records: records.slice(-count), isFirst: records.length <= count };
  }
}
