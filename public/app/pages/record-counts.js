/**
 * The number of records in a stream or topic, or in ranges of its offsets. Offsets may have gaps, so only the node can count records. A
 * count is `{ records, isExact, mayHaveGaps }`, where `records` is an upper bound unless it is exact.
 */
import { formatNumberOf } from "../format.js";
import { sendForJson } from "../requests.js";
import { encodeName, encodeQuery } from "../routes.js";
import { WRITE_TIMEOUT_MS } from "../streams-api.js";
import { pollSlowly } from "./slow-poll.js";

const RANGES_PER_REQUEST = 100;
const NO_RECORDS = { records: 0, isExact: true, mayHaveGaps: false };

/**
 * Each range is `{ segment, from, to }`, where `segment` is null for a plain stream. If the node cannot count, the offsets are an upper
 * bound: a trim or a reset may be the very remedy for records that cannot be read, and a node of an earlier release lacks the route.
 */
export async function countRanges(name, ranges, signal) {
  const filled = ranges.filter(({ from, to }) => from < to);
  const counts = [];
  for (let at = 0; at < filled.length; at += RANGES_PER_REQUEST) {
    const part = filled.slice(at, at + RANGES_PER_REQUEST);
    const texts = part.map(({ segment, from, to }) => `${segment ?? 0}:${from}-${to}`);
    try {
      counts.push(await requestCount(name, texts, signal));
    } catch {
      signal?.throwIfAborted();
      counts.push(...part.map(({ from, to }) => ({ records: to - from, isExact: false, mayHaveGaps: true })));
    }
  }
  return sumCounts(counts);
}

export function sumCounts(counts) {
  const add = (sum, { records, isExact, mayHaveGaps }) => ({
    records: sum.records + records,
    isExact: sum.isExact && isExact,
    mayHaveGaps: sum.mayHaveGaps || mayHaveGaps,
  });
  return counts.reduce(add, NO_RECORDS);
}

/** Keeps `count` of a stream's or topic's feed up to date. Returns a function that counts again now. */
export function watchCount(stream, feed, signal) {
  const { name, segment = null } = stream;
  const recount = async () => {
    if (stream.head === null || stream.problem !== null) return;
    const count = await requestCount(name, segment === null ? [] : [`${segment}:0-`], signal).catch(() => null);
    if (signal.aborted || JSON.stringify(count) === JSON.stringify(stream.count)) return;
    stream.count = count;
    stream.notify();
  };
  const countNow = pollSlowly(recount, feed, signal);
  void stream.waitForHead().then(countNow);
  return countNow;
}

async function requestCount(name, range, signal) {
  return (await sendForJson(`/pico/_sys/count${encodeName(name)}${encodeQuery({ range })}`, { signal, timeoutMs: WRITE_TIMEOUT_MS })).value;
}

/** `60 records`, or `up to 60 records`. */
export function formatRecords({ records, isExact }, noun = "record") {
  return `${isExact || records === 0 ? "" : "up to "}${formatNumberOf(records, noun)}`;
}

/** Formats a number of the stream's offsets as records. They are as many only if the node has said that there are no gaps. */
export function formatOffsetsAsRecords(offsetCount, stream, noun = "record") {
  return formatRecords({ records: offsetCount, isExact: stream.count?.mayHaveGaps === false }, noun);
}
