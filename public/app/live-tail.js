/**
 * Follows a stream or topic from a cursor while the page is visible, delivering each record once and in order across node restarts. A
 * hidden page holds no connection and later resumes where it stopped. If no long-lived connection slot is free, it polls once a
 * second.
 *
 * Invariant: the cursor is just after the last delivered record. Only a gap also moves it, and gaps are reported.
 */
import { backoffMs, pause } from "./backoff.js";
import { readEvents } from "./event-stream.js";
import { takeLiveSlot } from "./live-slots.js";
import { errorMessage, isDenied, RequestError, responseError, send } from "./requests.js";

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
   * - `onGap(gap)` reports a jump of the cursor (see `live-cursors.js`).
   * - `onState(state, detail)` reports `events`, `polling`, `waiting`, `paused`, `hidden`, `closed`, `gone` or `denied`.
   */
  constructor({ cursor, onRecords, onGap, onState, signal }) {
    this.cursor = cursor;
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

  stop(state = "paused", detail = "") {
    this.#isWanted = false;
    this.#run?.abort();
    this.#run = null;
    this.onState(state, detail);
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
    const path = this.cursor.eventsPath();
    const signal = AbortSignal.any([outer, abort.signal]);
    const response = await send(path, { signal, timeoutMs: EVENTS_TIMEOUT_MS });
    if (!response.ok) throw responseError(response, await response.text());
    if (this.#restartIfReplaced(response.headers.get("pico-stream-tag"))) return abort.abort();
    let hasEvents = false;
    for await (const { event, data, id } of readEvents(response, abort)) {
      if (outer.aborted) return;
      hasEvents = true;
      this.#succeeded("events");
      const value = JSON.parse(data);
      this.#deliver(event === "data" ? value : [], id, outer);
      if (event === "control" && value.closed === true) this.stop("closed");
    }
    // If the offset is beyond the tail, the event stream ends without an event. A plain read reports why.
    if (!hasEvents && !outer.aborted) await this.#poll(outer);
    // A stopping node ends every event stream immediately.
    else if (performance.now() - startedAtMs < QUICK_END_MS) await pause(POLL_MS, outer);
  }

  async #poll(signal) {
    const page = await this.cursor.read({ count: PAGE_RECORDS, bytes: PAGE_BYTES, signal });
    if (this.#restartIfReplaced(page.streamTag)) return;
    this.#succeeded("polling");
    this.#deliver(page.records, page.position ?? page.next, signal);
    if (page.isUpToDate && page.isClosed) this.stop("closed");
    else if (page.isUpToDate) await pause(POLL_MS, signal);
  }

  /** Returns true if the response comes from another stream of the same name, and must be dropped. */
  #restartIfReplaced(tag) {
    const gap = this.cursor.restartIfReplaced(tag);
    if (gap !== null) this.onGap(gap);
    return gap !== null;
  }

  #deliver(records, position, signal) {
    if (signal.aborted) return;
    const fresh = this.cursor.advance(records, position);
    if (fresh.length > 0) this.onRecords(fresh);
  }

  #succeeded(state) {
    this.#failures = 0;
    if (this.#isWanted) this.onState(state, "");
  }

  async #recover(error, signal) {
    if (error instanceof RequestError && error.status === 404) return this.stop("gone");
    if (isDenied(error)) return this.stop("denied", error.message);
    const gap = error instanceof RequestError ? await this.cursor.skip(error, signal) : null;
    if (gap !== null) return this.onGap(gap);
    if (signal.aborted) return;
    this.#failures += 1;
    this.onState("waiting", errorMessage(error));
    await pause(backoffMs(this.#failures), signal);
  }
}
