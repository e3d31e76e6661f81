/**
 * `POST /_sys/append` at one address: sends its requests, and knows whether they get through.
 *
 * A proxy may refuse the route. A request without entries, the *probe*, finds that out. A real request must
 * not be the one to find out, because after a gateway's error the outcome of its appends is unknown.
 */
import { ByteWriter } from "../../lib/bytes.ts";
import { CREDENTIALS_HEADER } from "../../wire/header-names.ts";
import {
  type AppendOutcome,
  MANY_APPENDS_PATH,
  MANY_APPENDS_TYPE,
  MANY_APPENDS_VERSION,
  readAppendOutcomes,
  writeAppendEntry,
} from "../../wire/many-streams.ts";
import { printWarning } from "../core/environment.ts";
import { isStreamError, StreamError } from "../core/errors/stream-error.ts";
import type { Transport } from "../http/transport.ts";
import { type Append, entryBytesMax, entryPathOf } from "./append.ts";

/** After a refusal, the proxy's rules may change. */
const PROBE_AFTER_REFUSAL_MS = 60_000;
const PROBE_AFTER_OUTAGE_MS = 1000;
/** No call waits for a probe, but it keeps the program from exiting. */
const PROBE_TIMEOUT_MS = 3000;
/** A proxy's rule gives these. It may also give a 404, but so does a gateway that has lost its server in the middle of a request. */
const RULE_STATUSES: readonly (number | null)[] = [403, 405];
/** A proxy gives these for what a request contains. */
const CONTENT_STATUSES: readonly (number | null)[] = [400, 403, 406, 415];

export class SharedRoute {
  readonly #transport: Transport;
  readonly #address: string;
  #isUsable = false;
  /** True once something on the way has shown that appends must not travel together. */
  #isUnsafe = false;
  #probeAtMs = Number.NEGATIVE_INFINITY;
  #awaitsProbe = false;

  constructor(transport: Transport, address: string) {
    this.#transport = transport;
    this.#address = address;
  }

  /** True from a successful probe until a request fails in a way that the next one might too. */
  get isUsable(): boolean {
    return this.#isUsable && !this.#isUnsafe && !this.#transport.awaitsToken;
  }

  /** True while a probe is in flight, or the last one has met a restart, which says nothing about the route. */
  get awaitsProbe(): boolean {
    return this.#awaitsProbe;
  }

  /** Starts a probe if one is due. */
  probe(): void {
    if (this.#isUsable || this.#isUnsafe || this.#transport.seams.clock.monotonicMs() < this.#probeAtMs) return;
    this.#probeAtMs = Number.POSITIVE_INFINITY;
    this.#awaitsProbe = true;
    this.#request([]).then(
      () => {
        this.#awaitsProbe = false;
        this.#isUsable = true;
      },
      (error: unknown) => {
        this.#awaitsProbe = isStreamError(error) && this.#transport.firstContact.isRestart(error);
        this.#suspend(isRefusal(error) ? PROBE_AFTER_REFUSAL_MS : PROBE_AFTER_OUTAGE_MS);
      },
    );
  }

  /**
   * Returns the outcome of each append, or null if the request failed without any effect. If it throws, each append may have been stored,
   * and the error is the one for an append that is safe to repeat.
   */
  async send(appends: readonly Append[], signal: AbortSignal | undefined): Promise<readonly AppendOutcome[] | null> {
    try {
      return await this.#request(appends, signal);
    } catch (error) {
      if (signal?.aborted || !isStreamError(error)) throw error;
      const mayBeOldToken = error.status === 401;
      if (isRefusal(error) && !mayBeOldToken) this.#suspend(PROBE_AFTER_REFUSAL_MS);
      else if (error.isOutcomeUnknown || mayBeOldToken) this.#suspend(0);
      if (!error.isOutcomeUnknown || (await this.#isRuleOfProxy(error))) return null;
      if (CONTENT_STATUSES.includes(error.status)) this.#giveUp(error);
      // The next attempt is an ordinary request, which may pass where this one did not.
      throw error.with({}, { isRetryable: true });
    }
  }

  /** A proxy that gives a probe the same refusal has a rule against the path, so it has not passed the request on. */
  async #isRuleOfProxy({ status }: StreamError): Promise<boolean> {
    if (!RULE_STATUSES.includes(status)) return false;
    return this.#request([]).then(
      () => false,
      (error: unknown) => isStreamError(error) && error.status === status,
    );
  }

  /** A firewall that refuses only some bodies would otherwise fail the appends beside them every minute. */
  #giveUp({ status }: StreamError): void {
    if (this.#isUnsafe) return;
    this.#isUnsafe = true;
    const problem = `a proxy at ${this.#address} has refused a request with several appends (status ${status}), so this client now sends each alone`;
    printWarning(`${problem}; pass shareAppends: false to PicoClient if the proxy filters bodies`);
  }

  #suspend(durationMs: number): void {
    this.#isUsable = false;
    this.#probeAtMs = this.#transport.seams.clock.monotonicMs() + durationMs;
  }

  async #request(appends: readonly Append[], signal?: AbortSignal): Promise<readonly AppendOutcome[]> {
    const { timeoutMs } = this.#transport;
    // Each append waits for a limit of the token, or for a new token, by itself, so that it can be aborted meanwhile.
    const { body, headers } = await this.#transport.attemptWithoutWaiting({
      method: "POST",
      path: MANY_APPENDS_PATH,
      address: this.#address,
      headers: { "content-type": MANY_APPENDS_TYPE },
      body: encodeAppends(appends),
      isRepeatable: true,
      mayArriveLate: appends.length > 0 && appends.every(({ producer }) => producer !== undefined),
      mayRenewToken: appends.length === 0,
      timeoutMs: appends.length === 0 ? Math.min(PROBE_TIMEOUT_MS, timeoutMs) : timeoutMs,
      signal,
    });
    // A `fetch` or a proxy that adds credentials may choose them for each caller or path.
    this.#isUnsafe ||= headers.has(CREDENTIALS_HEADER) && !this.#transport.hasToken;
    const outcomes = readAppendOutcomes(body);
    if (outcomes?.length === appends.length) return outcomes;
    const message = `the response to POST ${MANY_APPENDS_PATH} does not have the outcomes of ${appends.length} appends`;
    throw new StreamError("malformed_answer", message, { isOutcomeUnknown: true, address: new URL(this.#address).origin });
  }
}

/** True if the same request would fail again. A gateway's 404 counts as an outage elsewhere, but here it usually means an unknown path. */
function isRefusal(error: unknown): boolean {
  return !isStreamError(error) || !error.isRetryable || error.status === 404;
}

function encodeAppends(appends: readonly Append[]): Uint8Array<ArrayBuffer> {
  const out = new ByteWriter(appends.reduce((sum, append) => sum + entryBytesMax(append), 1));
  out.u8(MANY_APPENDS_VERSION);
  for (const append of appends) writeAppendEntry(out, entryPathOf(append), append.records, append);
  return out.written() as Uint8Array<ArrayBuffer>;
}
