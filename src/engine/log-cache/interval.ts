/**
 * The segments of a WAL between two upload cuts, and the streams that they change. An upload needs each stream's tail state
 * as of the cut. That state is captured here, so that no entry has to be decoded again.
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { assert } from "../../lib/assert.ts";
import { TailFold } from "../records/tail-fold.ts";
import type { CachedSegment } from "./cached-segment.ts";
import type { StreamChanges, StreamLog } from "./stream-log.ts";

export class WalInterval {
  /** Those that have entries, in order. */
  segments: CachedSegment[] = [];
  readonly streams = new Map<number, StreamChanges>();

  constructor(readonly wal: RegistrationName) {}

  /** Records that the stream gets an entry in `cached`. Call it before the entry is applied to `tail`. */
  note(log: StreamLog, tail: TailFold, cached: CachedSegment): void {
    const { changes } = log;
    if (changes?.last.wal === this.wal && changes.last.position >= (this.segments[0] ?? cached).position) {
      changes.last = cached;
      changes.tail = tail;
      return;
    }
    if (changes?.tail === tail) changes.tail = new TailFold(tail.state());
    assert(this.streams.get(log.streamId)?.last.isUploaded !== false, "a stream's log is replaced only once it is uploaded");
    log.changes = { log, last: cached, tail };
    this.streams.set(log.streamId, log.changes);
  }

  /** Call once the whole interval is in committed data objects. Its segments may then be evicted. */
  markUploaded(): void {
    for (const cached of this.segments) cached.isUploaded = true;
    for (const changes of this.streams.values()) if (changes.log.changes === changes) changes.log.changes = null;
    this.segments = [];
    this.streams.clear();
  }
}
