/**
 * Appends of a producer whose first requests arrive out of order.
 *
 * Clients pipeline requests over several connections, so sequence 1 can overtake sequence 0. Within a known epoch that is a
 * `sequence_gap`, which clients resolve by retrying. At the start of an epoch the protocols prescribe 400, and clients drop the
 * batch. Such a request therefore waits a moment for its predecessor before it is rejected.
 */
import { type NewRecords, PackedRecords } from "../../../engine/records/packed-records.ts";
import { sleep } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import type { AppendRequest, AppendResult, Precondition } from "../../../services/streams/stream-service.ts";
import type { Exchange } from "../server/exchange.ts";
import type { ProtocolContext } from "./context.ts";

/** An append whose body is not decoded yet. Decoded records can take 100 times its memory, so each attempt decodes it again. */
export type UndecodedAppend = Omit<AppendRequest, "records" | "routed" | "payloads" | "kafka">;

type Attempt = (request: UndecodedAppend) => Promise<AppendResult>;
type Deps = Pick<ProtocolContext, "clock" | "service">;

/** The pauses between attempts: two seconds in total. */
const RETRY_PAUSES_MS = [20, 80, 300, 600, 1000] as const;

/** Clients keep only a few requests in flight, so a higher sequence has not overtaken sequence 0. */
const OVERTAKING_SEQ_MAX = 64n;

/** Lists the fields, because spreading an object is several times slower. */
function withRecords(request: UndecodedAppend, records: NewRecords): AppendRequest {
  const { name, close, producer, precondition, matchTail, streamSeq, mimeType } = request;
  return { name, close, producer, precondition, matchTail, streamSeq, mimeType, records };
}

/** Appends records that nothing else uses, and frees their memory once they are written. */
export function appendAndFree({ service }: Pick<Deps, "service">, request: UndecodedAppend, records: NewRecords): Promise<AppendResult> {
  const result = service.append(withRecords(request, records));
  const storage = records instanceof PackedRecords ? records.storage : null;
  if (storage === null) return result;
  return result.then((done) => {
    freeBuffer(storage);
    return done;
  });
}

export function appendInOrder(deps: Deps, exchange: Exchange, request: UndecodedAppend, attempt: Attempt): Promise<AppendResult> {
  const seq = request.producer?.seq ?? 0n;
  const result = attempt(request);
  if (seq === 0n || seq > OVERTAKING_SEQ_MAX) return result;
  return result.catch((error: unknown) => retryWhileEarly(deps, exchange.request.signal, request, attempt, error));
}

/**
 * Stops when the client leaves or the name belongs to a new stream. The producer may have started over by then, and this request
 * would take the sequence of another one, which would then be acknowledged as a duplicate and lost.
 */
async function retryWhileEarly(
  deps: Deps,
  client: AbortSignal,
  request: UndecodedAppend,
  attempt: Attempt,
  firstError: unknown,
): Promise<AppendResult> {
  if (!isEarlyInEpoch(firstError)) throw firstError;
  const { streamId } = await deps.service.head(request.name);
  const precondition: Precondition = (info) => {
    if (info.streamId !== streamId || client.aborted) throw firstError;
    request.precondition?.(info);
  };
  for (const pauseMs of RETRY_PAUSES_MS) {
    await sleep(deps.clock, pauseMs);
    if (client.aborted) break;
    try {
      return await attempt({ ...request, precondition });
    } catch (error) {
      if (error === firstError || !isEarlyInEpoch(error)) throw error;
    }
  }
  throw firstError;
}

function isEarlyInEpoch(error: unknown): boolean {
  return isPicoError(error, "bad_request") && error.details.expected === "0" && error.details.closedAt === undefined;
}
