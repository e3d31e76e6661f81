/**
 * Who a connection is. SASL PLAIN names a token by its id and gives the token as the password. A client that skips SASL gets the
 * anonymous grant, if there is one. With auth off, any credentials are accepted, as on the HTTP listeners.
 *
 * ```
 *  new ── SaslHandshake ──▶ awaiting the token ──▶ settled
 *   └──── any API but ApiVersions ────────────────────┘
 * ```
 */

import { decodeUtf8, EMPTY_BYTES } from "../../../lib/bytes.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Authenticator } from "../../../services/auth/authenticator.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { ApiName } from "../wire/apis.ts";
import { ERROR_CODES, KafkaError } from "../wire/errors.ts";
import type { KafkaRequest, ResponseBody } from "../wire/frames.ts";

const MECHANISMS = ["PLAIN"];

/** Null if auth is off. */
export type Credentials = Pick<Authenticator, "authenticate" | "anonymous"> | null;

export interface AuthenticationEvents {
  /** The connection must close once the current response is sent. */
  onRefused(reason: string): void;
  onAdmitted(grant: Grant): void;
  /** The token has as many connections as it may. Clients retry after a closed connection, but not after an error of SASL. */
  onLimited(reason: string): void;
  /** The token was revoked or has expired. */
  onEnded(): void;
}

export class Authentication {
  /** Null if auth is off, and until the connection is settled. */
  grant: Grant | null = null;
  /** After version 0 of the handshake, the token comes as a bare frame. */
  #state: "new" | "awaiting_request" | "awaiting_frame" | "settled" | "closed" = "new";
  #unwatch: (() => void) | null = null;

  constructor(
    private readonly credentials: Credentials,
    private readonly events: AuthenticationEvents,
  ) {}

  /** Whether the client could use any API now. */
  get isAdmitted(): boolean {
    if (this.#state !== "new") return this.#state === "settled";
    return this.credentials === null || this.credentials.anonymous("kafka") !== null;
  }

  get awaitsBareToken(): boolean {
    return this.#state === "awaiting_frame";
  }

  /** Whether a request of this API may run. */
  admit(api: ApiName): boolean {
    if (this.#state === "settled") return this.grant?.isValid ?? true;
    if (api === "ApiVersions" || api === "SaslHandshake" || api === "SaslAuthenticate") return true;
    if (!this.isAdmitted) return false;
    return this.#settle(this.credentials?.anonymous("kafka") ?? null);
  }

  handshake({ body, version }: KafkaRequest<"SaslHandshake">): ResponseBody<"SaslHandshake"> {
    if (this.#state !== "new") {
      this.events.onRefused("SaslHandshake must come first, and only once");
      return { errorCode: ERROR_CODES.ILLEGAL_SASL_STATE, mechanisms: MECHANISMS };
    }
    if (!MECHANISMS.includes(body.mechanism)) {
      this.events.onRefused("the only SASL mechanism is PLAIN");
      return { errorCode: ERROR_CODES.UNSUPPORTED_SASL_MECHANISM, mechanisms: MECHANISMS };
    }
    this.#state = version === 0 ? "awaiting_frame" : "awaiting_request";
    return { mechanisms: MECHANISMS };
  }

  /** Rejects if the token cannot be checked now. Clients retry after a closed connection, but not after an error of SASL. */
  async authenticate({ body }: KafkaRequest<"SaslAuthenticate">): Promise<ResponseBody<"SaslAuthenticate">> {
    const error =
      this.#state === "awaiting_request"
        ? await this.#verify(body.authBytes)
        : new KafkaError("ILLEGAL_SASL_STATE", "SaslAuthenticate must follow SaslHandshake, and only once");
    if (error !== null) this.events.onRefused(error.message);
    return { errorCode: error?.errorCode ?? ERROR_CODES.NONE, errorMessage: error?.message ?? null, authBytes: EMPTY_BYTES };
  }

  /** Returns the response: an empty frame, or nothing for a refusal, which this form cannot express. */
  async authenticateBare(frame: Uint8Array): Promise<Uint8Array[]> {
    this.#state = "awaiting_request";
    const error = await this.#verify(frame);
    if (error === null) return [new Uint8Array(4)];
    this.events.onRefused(error.message);
    return [];
  }

  close(): void {
    this.#unwatch?.();
    this.grant?.account.close();
    if (this.#state !== "settled") this.#state = "closed";
  }

  /** The message is that of RFC 4616. No error repeats any of it, because users put tokens in the wrong field. */
  async #verify(message: Uint8Array): Promise<KafkaError | null> {
    const [actingAs, user, password, ...rest] = decodeUtf8(message)?.split("\0") ?? [];
    if (user === undefined || password === undefined || rest.length > 0) return refusal("the SASL PLAIN message is malformed");
    if (actingAs !== "" && actingAs !== user) return refusal("the authorization id must be empty or equal to the user name");
    try {
      const grant = (await this.credentials?.authenticate(password, "kafka")) ?? null;
      if (grant !== null && grant.token?.id !== user) {
        return refusal(`the user name must be the token's id, ${JSON.stringify(grant.token?.id)}`);
      }
      if (this.#state !== "closed") this.#settle(grant);
      return null;
    } catch (error) {
      if (isPicoError(error, "unauthenticated")) return refusal(error.message);
      throw error;
    }
  }

  /** Returns false if the token may not open another connection. */
  #settle(grant: Grant | null): boolean {
    try {
      grant?.account.open();
    } catch (error) {
      if (!isPicoError(error, "rate_limited")) throw error;
      this.#state = "closed";
      this.events.onLimited(error.message);
      return false;
    }
    this.#state = "settled";
    this.grant = grant;
    this.#unwatch = grant?.watch(() => this.events.onEnded()) ?? null;
    if (grant !== null) this.events.onAdmitted(grant);
    return true;
  }
}

function refusal(problem: string): KafkaError {
  return new KafkaError("SASL_AUTHENTICATION_FAILED", `authentication failed: ${problem}`);
}
