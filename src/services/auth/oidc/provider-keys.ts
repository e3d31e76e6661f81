/**
 * The provider's public keys, and the check of a signature against them. The keys are fetched in the background, and again when a token
 * needs one that is unknown. All callers share one fetch, at most every `FETCH_INTERVAL_MS`. A fetch that fails leaves the last keys.
 */
import { compactVerify, createLocalJWKSet, errors, type JWK } from "jose";
import type { Timer } from "../../../lib/clock.ts";
import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { messageOf, unavailable } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { ALGORITHMS, CLOCK_SKEW_MS } from "./access-token.ts";
import { refusal } from "./claims.ts";
import { type DiscoveryDeps, discover } from "./discovery.ts";

export const FETCH_INTERVAL_MS = 30_000;
/** How long a key that the provider has withdrawn may still be accepted. */
export const KEYS_REFRESH_MS = 5 * 60_000;

export interface ProviderKeysDeps extends DiscoveryDeps {
  readonly log: Logger;
}

interface KeySet {
  readonly find: ReturnType<typeof createLocalJWKSet>;
  readonly identities: ReadonlySet<string>;
  readonly configuration: JsonObject;
  /** When its fetch began, by the wall clock. */
  readonly fetchedAtMs: number;
}

type Verdict = "valid" | "invalid" | "unknown_key";

export class ProviderKeys {
  /** Called when the provider no longer lists a key that it had. */
  onWithdrawn: () => void = () => {};
  #current: KeySet | null = null;
  #fetching: Promise<void> | null = null;
  /** By the monotonic clock. */
  #nextFetchMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | null = null;
  #isFailing = false;

  constructor(
    private readonly issuer: string,
    private readonly deps: ProviderKeysDeps,
  ) {
    deps.stopping?.addEventListener("abort", () => this.#timer?.cancel(), { once: true });
  }

  /** The provider's last discovery document, or null if none has arrived. */
  get configuration(): JsonObject | null {
    return this.#current?.configuration ?? null;
  }

  /** Whether the last fetch has failed. */
  get isFailing(): boolean {
    return this.#isFailing;
  }

  /** Joins the fetch in flight, or starts one unless the last is too recent. Never rejects. */
  refresh(): Promise<void> {
    const isDue = this.deps.clock.monotonicMs() >= this.#nextFetchMs;
    if (this.#fetching === null && isDue) this.#startFetch();
    return this.#fetching ?? Promise.resolve();
  }

  /** Rejects with `unauthenticated`, or with `unavailable` if the token may be valid, because clients take a 401 as final. */
  async verify(token: string, issuedAtMs: number | null): Promise<void> {
    const before = this.#current;
    let verdict = await check(token, before);
    if (verdict === "valid" && this.#current === before) return;
    if (verdict !== "valid") await this.refresh();
    const latest = this.#current;
    if (latest !== before) verdict = await check(token, latest);
    if (verdict === "valid") return;
    if (verdict === "invalid") throw refusal("the token's signature does not match the provider's key; get a new token");
    // A provider lists a key before it signs with it, so keys that are newer than the token would include its key.
    const areKeysNewer = latest !== null && (latest !== before || (issuedAtMs !== null && issuedAtMs + CLOCK_SKEW_MS < latest.fetchedAtMs));
    if (areKeysNewer) throw refusal("the token's header kid names no key that the provider lists; get a new token");
    const reason = this.#isFailing
      ? "this node cannot get the keys of the OpenID Connect provider, and its log has the cause"
      : "this node does not know the token's key, and will soon ask the OpenID Connect provider again";
    const retryAfterSeconds = Math.max(1, Math.ceil((this.#nextFetchMs - this.deps.clock.monotonicMs()) / 1000));
    throw unavailable(reason, { details: { retryAfterSeconds } });
  }

  #startFetch(): void {
    const { clock, stopping } = this.deps;
    this.#timer?.cancel();
    this.#nextFetchMs = clock.monotonicMs() + FETCH_INTERVAL_MS;
    this.#fetching = this.#fetch().then(() => {
      this.#fetching = null;
      if (stopping?.aborted === true) return;
      this.#timer = clock.schedule(this.#isFailing ? FETCH_INTERVAL_MS : KEYS_REFRESH_MS, () => this.#startFetch());
    });
  }

  async #fetch(): Promise<void> {
    const { issuer, deps } = this;
    const fetchedAtMs = deps.clock.nowMs();
    try {
      const { configuration, keys } = await discover(issuer, deps);
      const identities = new Set(keys.map(identityOf));
      const hasWithdrawn = this.#current !== null && !this.#current.identities.isSubsetOf(identities);
      this.#current = { find: createLocalJWKSet({ keys: [...keys] }), identities, configuration, fetchedAtMs };
      if (hasWithdrawn) this.onWithdrawn();
      if (this.#isFailing) deps.log.info("got the keys of the OpenID Connect provider", { issuer });
      this.#isFailing = false;
    } catch (error) {
      if (deps.stopping?.aborted === true) return;
      const effect = this.#current === null ? "its users get 503" : "the last keys stay in use";
      deps.log.warn(`cannot get the keys of the OpenID Connect provider, so ${effect}`, { issuer, error: messageOf(error) });
      this.#isFailing = true;
    }
  }
}

async function check(token: string, keys: KeySet | null): Promise<Verdict> {
  if (keys === null) return "unknown_key";
  try {
    await compactVerify(token, keys.find, { algorithms: ALGORITHMS });
    return "valid";
  } catch (error) {
    if (error instanceof errors.JWKSNoMatchingKey) return "unknown_key";
    if (error instanceof errors.JWSSignatureVerificationFailed) return "invalid";
    // For example, the key is too short, or the token has no `kid` to choose among several.
    throw refusal(`the token's signature cannot be checked: ${messageOf(error)}`);
  }
}

function identityOf({ kid, n, e, x, y }: JWK): string {
  return JSON.stringify([kid, n, e, x, y]);
}
