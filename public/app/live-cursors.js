/**
 * How far a live tail has read, in a stream or in a whole topic. Both cursors have these methods:
 *
 * - `eventsPath()` returns the path of an event stream that starts at the cursor.
 * - `read(limits)` returns the page at the cursor.
 * - `restartIfReplaced(tag)` takes the stream's tag from a response. If that is another stream's, it moves to the start and returns the gap.
 * - `advance(records, position)` moves past the records, and returns those that were not delivered before.
 * - `skip(error, signal)` moves past records that no longer exist, and returns the gap. It returns null for any other error.
 */
import { headOfStream, readRecords, streamPath } from "./streams-api.js";
import { readTopic } from "./topic/api.js";

/** Its gaps are `{ from, to, isRecreated }`. */
export class StreamCursor {
  #tag = null;

  /** `next` is the offset after the last delivered record. */
  constructor(name, segment, next) {
    this.name = name;
    this.segment = segment;
    this.next = next;
  }

  eventsPath() {
    return streamPath(this.name, { segment: this.segment, seq: this.next, live: "sse", decode: "text" });
  }

  read(limits) {
    return readRecords({ name: this.name, segment: this.segment, from: this.next, ...limits });
  }

  restartIfReplaced(tag) {
    const known = this.#tag;
    this.#tag = tag ?? known;
    return known === null || known === this.#tag ? null : this.#restartAt(0);
  }

  /** `position` is a number after a poll, and may then be past a gap that follows the records. */
  advance(records, position) {
    const fresh = records.filter(({ seq }) => seq >= this.next);
    if (fresh.length > 0) this.next = fresh.at(-1).seq + 1;
    if (typeof position === "number") this.next = Math.max(this.next, position);
    return fresh;
  }

  async skip({ status, headers }, signal) {
    if (status === 410 && headers.has("pico-start-seq")) return this.#skipTo(Number(headers.get("pico-start-seq")));
    if (status !== 400) return null;
    try {
      // If the offset is beyond the tail, the stream was recreated.
      const { startOffset, nextOffset } = await headOfStream(this.name, this.segment, signal);
      return signal.aborted || nextOffset >= this.next ? null : this.#restartAt(startOffset);
    } catch {
      // The next attempt reports the error.
      return null;
    }
  }

  #restartAt(offset) {
    this.#tag = null;
    return { ...this.#skipTo(offset), isRecreated: true };
  }

  #skipTo(to) {
    const from = this.next;
    this.next = to;
    return { from, to, isRecreated: false };
  }
}

/** Its gaps have no offsets, because each segment has its own. */
export class TopicCursor {
  /** `start` is as `readTopic` takes it. */
  constructor(name, start) {
    this.name = name;
    this.start = start;
  }

  eventsPath() {
    return streamPath(this.name, { ...this.start, live: "sse", decode: "text" });
  }

  read(limits) {
    return readTopic({ name: this.name, start: this.start, ...limits });
  }

  /** A position identifies its topic, so the server rejects that of an earlier one. */
  restartIfReplaced() {
    return null;
  }

  advance(records, position) {
    this.start = { position };
    return records;
  }

  async skip({ status, headers }) {
    if (status !== 410 || !headers.has("pico-position")) return null;
    this.start = { position: headers.get("pico-position") };
    return { from: null, to: null };
  }
}
