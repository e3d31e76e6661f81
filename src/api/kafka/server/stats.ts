/** The counters of the Kafka listener, read on demand. Their size does not grow with the number of topics or clients. */
import { DurationHistogram } from "../../../lib/telemetry/duration-histogram.ts";
import { SERVER_ERROR_CODES, type ServerErrorCode } from "../error-mapping.ts";
import type { FetchStats } from "../handler.ts";
import type { ApiName } from "../wire/apis.ts";
import { ERROR_CODES } from "../wire/errors.ts";

/** Why the server closed a connection. */
export type CloseReason = "limit" | "bad_request" | "authentication" | "timeout" | "failure";

const ERROR_NAMES = new Map<number, string>(Object.entries(ERROR_CODES).map(([name, code]) => [code, name]));

export class ApiStats {
  requestCount = 0;
  readonly durations = new DurationHistogram();
  /** By the error's name. A response counts once for each error in it, however many partitions have that error. */
  readonly errors = new Map<string, number>();
}

export class KafkaStats {
  connectionCount = 0;
  receivedBytes = 0;
  sentBytes = 0;
  requestCount = 0;
  /** Responses with at least one error. */
  errorCount = 0;
  readonly closes: Record<CloseReason, number> = { limit: 0, bad_request: 0, authentication: 0, timeout: 0, failure: 0 };
  readonly fetches: FetchStats = {
    bytesByZone: { same: 0, other: 0, unknown: 0 },
    sessionPartitionCount: 0,
    limitCounts: { sessions: 0, live_reads: 0, partitions: 0, time: 0 },
  };
  /** Only the APIs that have been used. */
  readonly apis = new Map<ApiName, ApiStats>();
  /** Every code is present from the start, because Prometheus sees no increase in the first sample of a series. */
  readonly serverErrors = new Map<ServerErrorCode, number>(SERVER_ERROR_CODES.map((code) => [code, 0]));

  onServerError(code: ServerErrorCode): void {
    this.serverErrors.set(code, (this.serverErrors.get(code) ?? 0) + 1);
  }

  onResponse(api: ApiName, body: object | null, durationMs: number): void {
    let stats = this.apis.get(api);
    if (stats === undefined) {
      stats = new ApiStats();
      this.apis.set(api, stats);
    }
    this.requestCount += 1;
    stats.requestCount += 1;
    stats.durations.record(durationMs);
    const codes = body === null ? null : collectErrors(body, null);
    if (codes === null) return;
    this.errorCount += 1;
    for (const code of codes) {
      const name = ERROR_NAMES.get(code) ?? "UNKNOWN_SERVER_ERROR";
      stats.errors.set(name, (stats.errors.get(name) ?? 0) + 1);
    }
  }
}

/** Every response has its errors in fields named `errorCode`, at the top or in lists of structs. */
function collectErrors(struct: object, found: Set<number> | null): Set<number> | null {
  let codes = found;
  for (const field in struct) {
    const value = (struct as Record<string, unknown>)[field];
    if (field === "errorCode" && typeof value === "number" && value !== 0) codes = (codes ?? new Set<number>()).add(value);
    if (field === "records" || !Array.isArray(value) || typeof value[0] !== "object") continue;
    for (const element of value) codes = collectErrors(element, codes);
  }
  return codes;
}
