/**
 * Follows a stream from an offset while the page is visible, delivering each record once and in order across node restarts. A
 * hidden page holds no connection and later resumes where it stopped. If no long-lived connection slot is free, it polls once a
 * second.
 *
 * Invariant: `next` is the offset after the last delivered record. Only a gap also moves it, and gaps are reported.
 */
import { backoffMs, pause } from "./backoff.js";
import { readEvents } from "./event-stream.js";
import { takeLiveSlot } from "./live-slots.js";
import { errorMessage, RequestError, responseError, send } from "./requests.js";
import { headOfStream, readRecords, streamPath } from "./streams-api.js";

const POLL_MS = 1000;
const PAGE_RECORDS = 500;
const PAGE_BYTES = 512 * 1024;
/** The server ends an event stream after about a minute. If one ends within `QUICK_END_MS`, wait before reconnecting. */
const EVENTS_TIMEOUT_MS = 10 * 60_000;
const QUICK_END_MS = 500;

export class LiveTail {
  #run = null;
  #failures = 0;
  /** True after `start`, even while the page is hidden. */
  #isWanted = false;

  /**
   * - `onRecords(records)` receives new records.
   * - `onGap(from, to)` reports a jump to `to`, which is below `from` if the stream was recreated.
   * - `onState(state, detail)` reports `events`, `polling`, `waiting`, `paused`, `hidden`, `closed` or `gone`.
   */
  constructor({ name, from, onRecords, onGap, onState, signal }) {
    this.name = name;
    this.next = from;
    this.onRecords = onRecords;
    this.onGap = onGap;
    this.onState = onState;
    document.addEventListener("visibilitychange", () => this.#follow(), { signal });
    signal.addEventListener("abort", () => this.stop("paused"), { once: true });
  }

  start() {
    this.#isWanted = true;
    this.#follow();
  }

  stop(state = "paused") {
    this.#isWanted = false;
    this.#run?.abort();
    this.#run = null;
    this.onState(state, "");
  }

  #follow() {
    if (!this.#isWanted) return;
    if (document.hidden) {
      this.#run?.abort();
      this.#run = null;
      this.onState("hidden", "");
    } else if (this.#run === null) {
      const run = new AbortController();
      this.#run = run;
      void this.#loop(run.signal);
    }
  }

  async #loop(signal) {
    while (!signal.aborted) {
      try {
        await this.#once(signal);
      } catch (error) {
        if (signal.aborted) return;
        await this.#recover(error, signal);
      }
    }
  }

  /** Makes one request: reads an event stream to its end, or polls one page. */
  async #once(signal) {
    const release = await takeLiveSlot();
    try {
      if (signal.aborted) return;
      if (release === null) await this.#poll(signal);
      else await this.#followEvents(signal);
    } finally {
      release?.();
    }
  }

  async #followEvents(outer) {
    const abort = new AbortController();
    const startedAtMs = performance.now();
    const path = `${streamPath(this.name)}?seq=${this.next}&live=sse`;
    const signal = AbortSignal.any([outer, abort.signal]);
    const response = await send(path, { signal, timeoutMs: EVENTS_TIMEOUT_MS });
    if (!response.ok) throw responseError(response, await response.text());
    let hasEvents = false;
    for await (const { event, data } of readEvents(response, abort)) {
      if (outer.aborted) return;
      hasEvents = true;
      this.#succeeded("events");
      const value = JSON.parse(data);
      if (event === "data") this.#deliver(value, outer);
      else if (event === "control" && value.closed === true) this.stop("closed");
    }
    // If the offset is beyond the tail, the event stream ends without an event. A plain read reports why.
    if (!hasEvents && !outer.aborted) await this.#poll(outer);
    // A stopping node ends every event stream immediately.
    else if (performance.now() - startedAtMs < QUICK_END_MS) await pause(POLL_MS, outer);
  }

  async #poll(signal) {
    const page = await readRecords({ name: this.name, from: this.next, count: PAGE_RECORDS, bytes: PAGE_BYTES, signal });
    this.#succeeded("polling");
    this.#deliver(page.records, signal);
    if (page.isUpToDate && page.isClosed) this.stop("closed");
    else if (page.isUpToDate) await pause(POLL_MS, signal);
  }

  #deliver(records, signal) {
    if (signal.aborted) return;
    const fresh = records.filter(({ seq }) => seq >= this.next);
    if (fresh.length === 0) return;
    this.next = fresh[fresh.length - 1].seq + 1;
    this.onRecords(fresh);
  }

  #succeeded(state) {
    this.#failures = 0;
    if (this.#isWanted) this.onState(state, "");
  }

  async #recover(error, signal) {
    if (error instanceof RequestError && error.status === 404) return this.stop("gone");
    if (error instanceof RequestError && error.status === 410 && error.headers.has("pico-start-seq")) {
      return this.#skipTo(Number(error.headers.get("pico-start-seq")));
    }
    if (error instanceof RequestError && error.status === 400 && (await this.#restartIfRecreated(signal))) return;
    if (signal.aborted) return;
    this.#failures += 1;
    this.onState("waiting", errorMessage(error));
    await pause(backoffMs(this.#failures), signal);
  }

  /** If the offset is beyond the tail, the stream was recreated: skips to the start of the new one and returns true. */
  async #restartIfRecreated(signal) {
    try {
      const { startOffset, nextOffset } = await headOfStream(this.name, signal);
      if (signal.aborted || nextOffset >= this.next) return false;
      this.#skipTo(startOffset);
      return true;
    } catch {
      // The next attempt reports the error.
      return false;
    }
  }

  #skipTo(offset) {
    this.onGap(this.next, offset);
    this.next = offset;
  }
}
