/** Faults that only the entries of shared appends meet. */
import { Streams } from "../../../src/services/streams/service/streams.ts";
import { StreamSession } from "../../../src/services/streams/sessions/session.ts";
import type { AppendRequest, AppendResult } from "../../../src/services/streams/stream-service.ts";
import { patchMethod } from "./patch-method.ts";

/** Acknowledges an entry with its correct result, but as soon as it has its offsets. */
export function acknowledgeEntryEarly(): () => void {
  const shared = new WeakSet<AppendRequest>();
  const undoMarking = patchMethod(
    Streams.prototype,
    "tryAppend",
    (real) =>
      function (this: Streams, request) {
        shared.add(request);
        return real.call(this, request);
      },
  );
  const undoAppend = patchMethod(
    StreamSession.prototype,
    "append",
    (real) =>
      function (this: StreamSession, request, ...rest) {
        const startOffset = this.nextOffset;
        const durable = real.call(this, request, ...rest);
        const { nextOffset, isClosed, lastTimestampMs: timestampMs } = this.tail;
        if (!shared.has(request) || nextOffset === startOffset) return durable;
        durable.catch(() => {});
        const producerSeq = request.producer?.seq ?? null;
        return Promise.resolve<AppendResult>({ kind: "appended", startOffset, nextOffset, timestampMs, isClosed, producerSeq });
      },
  );
  return () => {
    undoAppend();
    undoMarking();
  };
}

/** Declines an entry that it stores. */
export function declineStoredEntry(): () => void {
  return patchMethod(
    Streams.prototype,
    "tryAppend",
    (real) =>
      function (this: Streams, request) {
        real.call(this, request)?.catch(() => {});
        return null;
      },
  );
}
