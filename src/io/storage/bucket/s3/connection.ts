/**
 * Sends single request attempts to one bucket. Control calls use the AWS SDK. Object requests are signed here and sent with
 * `fetch`, which takes a quarter of the SDK's CPU time. Both use the same credentials and the same proxy.
 *
 * - Every failure is thrown as an `BucketError`. Retries and timeouts are up to the caller.
 * - Requests are signed with our estimate of the store's time. Only a `RequestTimeTooSkewed` response updates the estimate.
 * - The signature covers the body, so the store never accepts bytes that differ from those sent.
 */

import { CreateSessionCommand, type S3Client } from "@aws-sdk/client-s3";
import type { Clock } from "../../../../lib/clock.ts";
import { messageOf } from "../../../../lib/errors.ts";
import type { Logger } from "../../../../lib/telemetry/log.ts";
import type { PresignOptions } from "../../object-store.ts";
import type { S3Config } from "../transport/config.ts";
import { CredentialCache } from "../transport/credentials.ts";
import { BucketError, badResponse, badSettings, connectionFailure, errorResponse } from "../transport/errors.ts";
import { type Download, type ObjectResponse, readSkewMs, send } from "../transport/http.ts";
import { CREDENTIALS_RENEW_AHEAD_MS } from "../transport/limits.ts";
import { readErrorDocument } from "../transport/xml.ts";
import { loadCredentials } from "./credential-chain.ts";
import { type BucketEndpoint, type ObjectEndpoint, openClient, resolveEndpoint, withProfileSettings } from "./endpoint.ts";
import { CHECKSUM_HEADER, checksumOf, PutChecksum } from "./put-checksum.ts";
import { EMPTY_SHA256 } from "./sha256.ts";
import { type Credentials, S3Signer } from "./sigv4.ts";

/** A directory bucket's session lasts only five minutes. */
const SESSION_RENEW_AHEAD_MS = 60_000;

/** Errors that refreshed credentials may fix, because ours were rotated or have expired. */
const STALE_CREDENTIALS_CODES: ReadonlySet<string> = new Set([
  "ExpiredToken",
  "ExpiredTokenException",
  "TokenRefreshRequired",
  "InvalidToken",
  "InvalidAccessKeyId",
  "SignatureDoesNotMatch",
]);

export interface ObjectRequest extends Download {
  readonly method: "GET" | "HEAD" | "PUT" | "DELETE";
  /** The full key, including the prefix. */
  readonly key: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** A stream needs `bodySha256` and a `content-length` header. */
  readonly body?: Uint8Array | ReadableStream<Uint8Array>;
  /** The result of `hashBody(body)`. Required with a body. */
  readonly bodySha256?: string;
}

export interface PresignRequest extends Pick<ObjectRequest, "method" | "key">, PresignOptions {
  readonly headers: Readonly<Record<string, string>>;
  readonly parameters: Readonly<Record<string, string>>;
}

export class S3Connection {
  readonly config: S3Config;
  /** The resolved origin, which may come from the environment or profile. */
  readonly origin: string;
  readonly #clock: Clock;
  readonly #client: S3Client;
  readonly #credentials: CredentialCache<Credentials>;
  /** Used only for a directory bucket. */
  readonly #session: CredentialCache<Credentials>;
  readonly #checksum = new PutChecksum();
  readonly #objects: ObjectEndpoint;
  readonly #signer: S3Signer;
  /** How far the store's clock is ahead of ours. */
  #skewMs = 0;

  private constructor(config: S3Config, clock: Clock, log: Logger, endpoint: BucketEndpoint) {
    const { region, objects } = endpoint;
    this.config = config;
    this.#clock = clock;
    const load = (signal: AbortSignal) => loadCredentials(region, config.profile, signal);
    this.#credentials = new CredentialCache({ load, renewAheadMs: CREDENTIALS_RENEW_AHEAD_MS, clock, log });
    this.#session = new CredentialCache({
      load: (signal) => this.#createSession(signal),
      renewAheadMs: SESSION_RENEW_AHEAD_MS,
      clock,
      log,
    });
    this.#client = openClient(config, endpoint, { credentials: () => this.#credentials.get(), session: () => this.#session.get() });
    this.#objects = objects;
    this.#signer = new S3Signer(objects.region, objects.service);
    this.origin = objects.url.origin;
  }

  /** Resolves the endpoint from the config, environment and profile without sending a request. Throws `BucketError` on failure. */
  static async open(given: S3Config, clock: Clock, log: Logger): Promise<S3Connection> {
    try {
      const config = await withProfileSettings(given);
      return new S3Connection(config, clock, log, await resolveEndpoint(config));
    } catch (error) {
      throw badSettings(messageOf(error), error);
    }
  }

  /** Sends one object request. Throws `BucketError` if the status is not in `expected`. */
  async request(call: ObjectRequest, expected: readonly number[]): Promise<ObjectResponse> {
    const hasChecksum = call.method === "PUT" && this.#checksum.isWanted(call.body instanceof ReadableStream);
    const { url, headers } = await this.#sign(call, hasChecksum);
    const response = await send({ ...call, url, headers }, expected);
    if (call.method === "PUT" && response.status < 300) this.#checksum.noteCreated(hasChecksum);
    if (expected.includes(response.status)) return response;
    const error = this.#adjustForRetry(parseRejection(response));
    throw call.method === "PUT" ? this.#checksum.noteRejected(hasChecksum, error) : error;
  }

  /** Returns a URL with which anyone can send this request. Throws `BucketError` if there are no credentials. */
  async presign({ method, key, headers, parameters, origin, validSeconds }: PresignRequest): Promise<string> {
    const own = this.#objects.url;
    const isVirtualHosted = own.pathname === "/";
    const url = new URL(origin ?? own.origin);
    if (origin !== null && isVirtualHosted) url.hostname = `${this.config.bucket}.${url.hostname}`;
    const path = `${isVirtualHosted ? "" : own.pathname}/${key}`;
    const { credentials } = await this.#identity();
    const validity = { atMs: this.#clock.nowMs() + this.#skewMs, validSeconds };
    return `${url.origin}${path}?${this.#signer.presign({ method, host: url.host, path, headers }, parameters, credentials, validity)}`;
  }

  /** Makes one SDK call. `run` must pass its own abort signal to the command. */
  async control<Output>(run: (client: S3Client) => Promise<Output>): Promise<Output> {
    try {
      return await run(this.#client);
    } catch (error) {
      throw this.#adjustForRetry(classifySdkError(error));
    }
  }

  /** Returns how far the store's clock is ahead of ours, from the `Date` header of any response, or null if there is none. */
  readSkewMs(signal: AbortSignal): Promise<number | null> {
    return readSkewMs(this.#objects.url, this.#clock, signal);
  }

  close(): void {
    this.#credentials.close();
    this.#session.close();
    this.#client.destroy();
  }

  async #sign(
    { method, key, headers = {}, bodySha256 = EMPTY_SHA256 }: ObjectRequest,
    hasChecksum: boolean,
  ): Promise<{ url: string; headers: Record<string, string> }> {
    const { url } = this.#objects;
    const identity = await this.#identity();
    // Of the characters in a key, only the `=` of an exported file needs escaping.
    const path = `${url.pathname === "/" ? "" : url.pathname}/${key.replaceAll("=", "%3D")}`;
    const signed = this.#signer.sign(
      {
        method,
        host: url.host,
        path,
        headers: { ...headers, ...identity.headers, ...(hasChecksum ? { [CHECKSUM_HEADER]: checksumOf(bodySha256) } : {}) },
        bodySha256,
      },
      identity.credentials,
      this.#clock.nowMs() + this.#skewMs,
    );
    return { url: `${url.origin}${path}`, headers: signed };
  }

  async #identity(): Promise<{ credentials: Credentials; headers: Record<string, string> }> {
    if (!this.config.isExpress) return { credentials: await this.#credentials.get(), headers: {} };
    const { accessKeyId, secretAccessKey, sessionToken = "" } = await this.#session.get();
    return { credentials: { accessKeyId, secretAccessKey }, headers: { "x-amz-s3session-token": sessionToken } };
  }

  /** The SDK's own session cache has no timeout, and keeps a failure. */
  async #createSession(abortSignal: AbortSignal): Promise<Credentials> {
    const command = new CreateSessionCommand({ Bucket: this.config.bucket });
    const { Credentials: session } = await this.control((client) => client.send(command, { abortSignal }));
    const {
      AccessKeyId: accessKeyId,
      SecretAccessKey: secretAccessKey,
      SessionToken: sessionToken,
      Expiration: expiration,
    } = session ?? {};
    if (!accessKeyId || !secretAccessKey || !sessionToken || !expiration) throw badResponse(200, "the session has no credentials");
    return { accessKeyId, secretAccessKey, sessionToken, expiration };
  }

  /** Uses an error response to correct the clock offset or refresh the credentials for the next attempt. */
  #adjustForRetry({ error, serverTimeMs }: Rejection): BucketError {
    const { code } = error.failure;
    if (code === "RequestTimeTooSkewed" && serverTimeMs !== null) {
      this.#skewMs = serverTimeMs - this.#clock.nowMs();
      // The SDK reads the machine's clock.
      this.#client.config.systemClockOffset = serverTimeMs - Date.now();
    }
    if (STALE_CREDENTIALS_CODES.has(code)) {
      this.#credentials.renew();
      if (this.config.isExpress) this.#session.renew();
    }
    return error;
  }
}

export function encryptionHeaders({ config: { encryption } }: S3Connection): Readonly<Record<string, string>> {
  if (encryption === null) return {};
  const { algorithm, kmsKeyId } = encryption;
  return {
    "x-amz-server-side-encryption": algorithm,
    ...(kmsKeyId === null ? {} : { "x-amz-server-side-encryption-aws-kms-key-id": kmsKeyId }),
  };
}

interface Rejection {
  readonly error: BucketError;
  readonly serverTimeMs: number | null;
}

/** Builds the error for a response with an unexpected status. */
function parseRejection({ status, headers, body }: ObjectResponse): Rejection {
  const { code, message, region } = readErrorDocument(body);
  const bucketRegion = region ?? headers.get("x-amz-bucket-region");
  const serverTimeMs = Date.parse(headers.get("date") ?? "");
  return {
    error:
      status < 300
        ? badResponse(status, `unexpected status ${status} for this request`)
        : errorResponse(status, code ?? codeWithoutDocument(status), message ?? `status ${status}`, bucketRegion),
    serverTimeMs: Number.isNaN(serverTimeMs) ? null : serverTimeMs,
  };
}

/** Chooses a code for a response without an error document: either a HEAD response or one that is not from an S3 store. */
function codeWithoutDocument(status: number): string {
  if (status === 301) return "PermanentRedirect";
  return status === 403 ? "Forbidden" : status === 404 ? "NotS3" : `Status${status}`;
}

/** Classifies an SDK error as an error response, a connection failure or an unparseable response. */
function classifySdkError(error: unknown): Rejection {
  if (error instanceof BucketError) return { error, serverTimeMs: null };
  if (!(error instanceof Error)) return { error: connectionFailure(error), serverTimeMs: null };
  const { $metadata, $response, Region } = error as Error & {
    readonly $metadata?: { readonly httpStatusCode?: number };
    readonly $response?: { readonly statusCode?: number; readonly headers?: Readonly<Record<string, string>> };
    readonly Region?: string;
  };
  const status = $metadata?.httpStatusCode ?? $response?.statusCode;
  if (status === undefined) return { error: connectionFailure(error), serverTimeMs: null };
  const headers = $response?.headers ?? {};
  const serverTimeMs = Date.parse(headers.date ?? "");
  const code = ["UnknownError", "Error", "NotFound"].includes(error.name) ? codeWithoutDocument(status) : error.name;
  return {
    error:
      status < 300
        ? badResponse(status, `cannot parse the response: ${error.message}`)
        : errorResponse(status, code, error.message, Region ?? headers["x-amz-bucket-region"] ?? null),
    serverTimeMs: Number.isNaN(serverTimeMs) ? null : serverTimeMs,
  };
}
