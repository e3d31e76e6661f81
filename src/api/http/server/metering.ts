/**
 * Counts an HTTP request in the account of its token. It is a connection from its admission until its response is complete. A whole
 * response is charged at once, and may overdraw the account. A streamed one is sent at the pace that the account allows.
 */
import { sleep } from "../../../lib/clock.ts";
import type { Account, Traffic } from "../../../services/auth/account.ts";
import { breakOff } from "./broken-body.ts";
import type { Exchange } from "./exchange.ts";
import { pacedBody } from "./response-budget.ts";

/** A limited stream is sent in slices of this fraction of a second's bytes, so that it is never silent for long. */
const SLICES_PER_SECOND = 10;

/** Returns the traffic of a request for a stream's own path. A list of streams counts as a read. */
export function streamTrafficOf({ method }: Exchange): Traffic {
  return method === "GET" ? "read" : method === "POST" || method === "PUT" ? "append" : "other";
}

/** Call after authorization, before the body is read. Throws `rate_limited`. */
export function admitRequest(exchange: Exchange): void {
  const { grant } = exchange;
  if (grant === null) return;
  grant.account.admit(countedTraffic(exchange));
  exchange.openAccount = grant.account;
}

/** A create, a trim or a close appends nothing. */
function countedTraffic({ traffic, headers }: Exchange): Traffic {
  return traffic === "append" && headers["content-length"] === "0" ? "other" : traffic;
}

/** Takes back the count of an admitted request, and the declared length of its body if that was charged. */
export function refundRequest(exchange: Exchange): void {
  const { openAccount, traffic, isBodyUsed, headers } = exchange;
  openAccount?.withdraw(countedTraffic(exchange), traffic === "append" && isBodyUsed ? Number(headers["content-length"] ?? 0) : 0);
}

/** Takes back all that an admitted request has cost, and counts nothing more of it. Idempotent. */
export function stopMetering(exchange: Exchange): void {
  refundRequest(exchange);
  endRequest(exchange);
  // The body of an append is charged when it is read.
  if (exchange.traffic === "append") exchange.traffic = "other";
}

/** Counts an admitted request as other traffic instead. Throws `rate_limited`, and then changes nothing. */
export function readmitRequest(exchange: Exchange, traffic: Traffic): void {
  exchange.openAccount?.admit(traffic);
  exchange.openAccount?.close(exchange.traffic);
  withdrawRequest(exchange);
  exchange.traffic = traffic;
}

/** Takes back the count of an admitted request that is rejected after all. */
export function withdrawRequest({ openAccount, traffic }: Exchange): void {
  openAccount?.withdraw(traffic);
}

/** Idempotent. */
export function endRequest(exchange: Exchange): void {
  exchange.openAccount?.close(exchange.traffic);
  exchange.openAccount = null;
}

/** Returns the body to send in place of `body`. `sizeBytes` is its size unless it is a stream. */
export function meterBody<Body>(exchange: Exchange, body: Body, sizeBytes: number): Body | ReadableStream<Uint8Array> {
  const { openAccount: account, traffic, method } = exchange;
  const isRead = traffic === "read" || traffic === "output";
  if (account === null || !isRead || method === "HEAD") return body;
  if (body instanceof ReadableStream) return meterStream(exchange, account, body);
  account.charge("read", sizeBytes);
  return body;
}

function meterStream(exchange: Exchange, account: Account, source: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
  const reader = source.getReader();
  const sliceBytes = Math.ceil(account.lowest("readBytesPerSec") / SLICES_PER_SECOND);
  const { signal } = exchange.request;
  const end = (): void => endRequest(exchange);
  /** The rest of a chunk that is sent in slices. */
  let rest: Uint8Array | null = null;
  let isCancelled = false;
  exchange.isStreamMetered = true;
  // The runtime does not cancel a body if the client left before the response began.
  if (signal.aborted) end();
  else signal.addEventListener("abort", end, { once: true });
  return pacedBody({
    async pull(controller) {
      try {
        const chunk = rest ?? (await reader.read()).value;
        if (isCancelled) return;
        if (chunk === undefined) {
          end();
          return controller.close();
        }
        rest = chunk.length > sliceBytes ? chunk.subarray(sliceBytes) : null;
        const slice = rest === null ? chunk : chunk.subarray(0, sliceBytes);
        const waitMs = account.charge("read", slice.length);
        if (waitMs > 0) await sleep(account.deps.clock, waitMs, signal);
        if (!isCancelled) controller.enqueue(slice);
      } catch (error) {
        end();
        breakOff(controller, error);
      }
    },
    cancel(reason) {
      isCancelled = true;
      end();
      return reader.cancel(reason);
    },
  });
}
