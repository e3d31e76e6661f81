/**
 * Starts an erasure and follows it, for streams, topics and `pico erase`.
 *
 * Our request is followed by its `requestId`. Without one, as while the cluster has nodes of 0.11.0, the server shows only the latest erasure
 * of a name. A later one with the same `historyTag` cannot have started before ours was gone.
 */

import { utf8Encoder } from "../../lib/bytes.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import { ERASED_KEYS_MAX, ERASURE_MILESTONES, type ErasureMilestone, type ErasureStatus } from "../../wire/erasure.ts";
import { type BytesInput, binaryOf, describeValue, invalidInput, TEXT_REMEDY, viewBytes } from "../core/arguments/input.ts";
import { checkOptionNames } from "../core/arguments/option-names.ts";
import { encodeBase64 } from "../core/base64.ts";
import { pause } from "../core/environment.ts";
import { isStreamError, malformed, StreamError } from "../core/errors/stream-error.ts";
import { hasSubcode } from "../core/errors/subcodes.ts";
import type { CallOptions } from "../core/options.ts";
import { FAILOVER_RETRY, type RetryOptions } from "../core/retry.ts";
import { pathOf } from "../core/stream/stream-path.ts";
import { parseJson, readInteger, readText } from "../core/values.ts";
import type { HttpRequest, HttpResponse, Transport } from "../http/transport.ts";

const POLL_MS = 500;
const REPEAT_ADVICE = "erase the keys again, which is safe";

/** One key, or up to 10,000 in an array or a set. A string is one key. */
export type ErasedKeys = BytesInput | Iterable<BytesInput>;

/** The options of `PicoStream.erase` and `PicoTopic.erase`. */
export interface EraseOptions extends CallOptions {
  /** The milestone at which the call resolves. From `unreadable` on, no request returns the records. @default "gone" */
  readonly until?: ErasureMilestone;
}

interface WaitOptions {
  readonly signal?: AbortSignal | undefined;
  /** Gets each status that the server shows for the erasure that is awaited. */
  readonly onStatus?: (status: ErasureStatus) => void;
}

export function hasReached({ milestone }: ErasureStatus, until: ErasureMilestone): boolean {
  return ERASURE_MILESTONES.indexOf(milestone) >= ERASURE_MILESTONES.indexOf(until);
}

export class ErasureRequests {
  readonly #transport: Transport;
  readonly #name: string;
  readonly #path: string;
  /** A wait outlasts any outage, unless the client has retry limits of its own. */
  readonly #retryWhileWaiting: RetryOptions;

  constructor(transport: Transport, name: string) {
    this.#transport = transport;
    this.#name = name;
    this.#path = `/_sys/erase${pathOf(name)}`;
    this.#retryWhileWaiting = { ...FAILOVER_RETRY, totalMs: Number.POSITIVE_INFINITY, ...transport.retry };
  }

  async erase(keys: ErasedKeys, options: EraseOptions): Promise<ErasureStatus> {
    checkOptionNames("erase", options, ["until", "signal"]);
    const { until = "gone", signal } = options;
    if (!ERASURE_MILESTONES.includes(until)) {
      throw invalidInput(`until is ${JSON.stringify(until)}; use one of ${ERASURE_MILESTONES.join(", ")}`);
    }
    return this.waitUntil(await this.start(keys, { signal }), until, { signal });
  }

  /** If the running erasure takes no more requests, this waits for it first. A lost response is not retried, because a second erasure would count no records. */
  async start(keys: ErasedKeys, options: WaitOptions): Promise<ErasureStatus> {
    const { signal } = options;
    const request: HttpRequest = {
      method: "POST",
      path: this.#path,
      headers: { "content-type": "application/json" },
      body: utf8Encoder.encode(JSON.stringify({ keys_b64: toKeyBytes(keys).map(encodeBase64) })),
      isRepeatable: false,
      lostResponseAdvice: REPEAT_ADVICE,
      signal,
    };
    let retry: RetryOptions = {};
    for (;;) {
      try {
        return await this.#transport.repeat(() => this.#transport.exchange(request, readStatus), signal, retry);
      } catch (error) {
        if (!hasSubcode(error, "erasure_running")) throw error;
      }
      await this.#waitWhileRunning(options);
      retry = this.#retryWhileWaiting;
    }
  }

  /** Returns null if nothing was ever erased. */
  async latest(signal: AbortSignal | undefined, retry: RetryOptions = {}, requestId?: number): Promise<ErasureStatus | null> {
    const path = requestId === undefined ? this.#path : `${this.#path}?request=${requestId}`;
    const request: HttpRequest = { method: "GET", path, isRepeatable: true, signal };
    try {
      return await this.#transport.repeat(() => this.#transport.exchange(request, readStatus), signal, retry);
    } catch (error) {
      if (hasSubcode(error, "no_erasure")) return null;
      throw error;
    }
  }

  /** If a later erasure has replaced this one, the result has the counts that were last seen. */
  async waitUntil(known: ErasureStatus, until: ErasureMilestone, { signal, onStatus }: WaitOptions): Promise<ErasureStatus> {
    let status = known;
    while (!hasReached(status, until)) {
      const latest = await this.#poll(signal, status.requestId).catch((error: unknown) => {
        if (signal?.aborted && error === signal.reason) throw this.#transport.abortReason(signal, true, "the erasure goes on");
        throw this.#transport.afterEffect(error, signal);
      });
      if (latest?.historyTag !== status.historyTag) throw this.#lost(status);
      const isOurs = status.requestId !== undefined && latest.requestId === status.requestId;
      // The server forgets the counts of a request some time after it is gone.
      const isReplaced = isOurs ? latest.keyCount === 0 && latest.milestone === "gone" : latest.id > status.id;
      if (isReplaced) return { ...status, milestone: "gone", stage: "done", note: "", isFailing: false };
      if (!isOurs && (latest.id !== status.id || latest.startedAtMs !== status.startedAtMs)) throw this.#lost(status);
      status = { ...latest, id: status.id, startedAtMs: status.startedAtMs };
      onStatus?.(status);
    }
    return status;
  }

  async #waitWhileRunning({ signal, onStatus }: WaitOptions): Promise<void> {
    for (;;) {
      const other = await this.#poll(signal).catch((error: unknown) => {
        throw this.#transport.explainAbort(error, signal, false);
      });
      if (other === null || other.milestone === "gone") return;
      onStatus?.(other);
    }
  }

  /** Returns null if there is no erasure or no stream. */
  async #poll(signal: AbortSignal | undefined, requestId?: number): Promise<ErasureStatus | null> {
    await pause(this.#transport.seams.clock, POLL_MS, signal);
    try {
      return await this.latest(signal, this.#retryWhileWaiting, requestId);
    } catch (error) {
      if (isStreamError(error, "not_found")) return null;
      throw error;
    }
  }

  #lost({ id }: ErasureStatus): StreamError {
    const problem = `the server no longer shows erasure ${id} of ${this.#name}, which has been deleted or restored meanwhile`;
    return new StreamError("unknown_outcome", `${problem}; if it exists, ${REPEAT_ADVICE}`, { isOutcomeUnknown: true });
  }
}

function toKeyBytes(keys: ErasedKeys): Uint8Array[] {
  const list = toList(keys);
  if (list.length === 0) throw invalidInput("there is no key to erase; pass at least one");
  if (list.length > ERASED_KEYS_MAX) {
    throw invalidInput(`there are ${list.length} keys, the limit is ${ERASED_KEYS_MAX}; erase them in several calls`);
  }
  return list.map((key, index) => {
    const bytes = viewBytes(key, `key ${index}`, TEXT_REMEDY);
    if (bytes.length === 0) throw invalidInput(`key ${index} is empty; remove it`);
    return bytes;
  });
}

/** Strings and bytes are iterable too, but each is one key. */
function toList(keys: unknown): unknown[] {
  if (typeof keys === "string" || keys instanceof String || binaryOf(keys, "the key") !== null) return [keys];
  if (typeof keys === "object" && keys !== null && Symbol.iterator in keys) return Array.from(keys as Iterable<unknown>);
  throw invalidInput(`the keys are ${describeValue(keys)}; pass an array of strings or bytes`);
}

function readStatus({ body }: HttpResponse): ErasureStatus {
  const document = parseJson(new TextDecoder().decode(body));
  if (!isObject(document) || !Array.isArray(document.unreached)) throw malformed("the response is not the status of an erasure");
  const milestone = ERASURE_MILESTONES.find((each) => each === document.milestone);
  if (milestone === undefined) throw malformed("milestone is not that of an erasure");
  return {
    id: readInteger(document, "id"),
    ...(document.requestId !== undefined && { requestId: readInteger(document, "requestId") }),
    historyTag: readText(document, "historyTag"),
    startedAtMs: readInteger(document, "startedAtMs"),
    milestone,
    // A later server may have more stages.
    stage: readText(document, "stage") as ErasureStatus["stage"],
    keyCount: readInteger(document, "keyCount"),
    recordCount: readInteger(document, "recordCount"),
    note: readText(document, "note"),
    isFailing: document.isFailing === true,
    reached: Array.isArray(document.reached) ? document.reached.map(String) : [],
    unreached: document.unreached.map(String),
  };
}
