/** AWS Signature Version 4, in the `Authorization` header or in the query of a presigned URL. */

import { timingSafeEqual } from "node:crypto";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import { canonicalQuery, SIGV4_ALGORITHM, signatureOf, uriEncode } from "../../../lib/encoding/sigv4.ts";
import { tokenIdOf } from "../../../services/auth/sqs-keys.ts";
import type { Exchange } from "../../http/server/exchange.ts";
import { SqsError, shown } from "./errors.ts";
import { TARGET_HEADER } from "./json-protocol.ts";
import { parseForm } from "./query-protocol.ts";

const SIGNATURE_PARAMETER = "X-Amz-Signature";
/** How far the client's clock may differ, as in AWS. */
const CLOCK_SKEW_MS_MAX = 15 * 60_000;
const PRESIGNED_SECONDS_MAX = 7 * 24 * 3600;
/** Enough for the headers of about two hundred clients with different keys. */
const CACHED_CHARACTERS_MAX = 64_000;

const AUTHORIZATION_START = /^AWS4-HMAC-SHA256 +Credential=([^, ]+)[, ]+SignedHeaders=([^, ]+)[, ]+Signature=$/;
const VALUE = /^[0-9a-f]{64}$/;
const VALUE_LENGTH = 64;
const CREDENTIAL = /^([^/]+)\/(\d{8}\/[\w-]{1,64}\/sqs\/aws4_request)$/;
const TIME = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/;

type SignedRequest = Pick<Exchange, "method" | "rawPath" | "rawQuery" | "headers" | "authority">;

/** What all signatures of a client have in common for a day. */
interface Signer {
  /** Null if no token could have the access key. */
  readonly tokenId: string | null;
  /** The day, the region and the service, from which the signing key is derived. */
  readonly scope: string;
  readonly headerNames: readonly string[];
}

export interface Signature {
  readonly signer: Signer;
  readonly time: string;
  readonly value: Uint8Array;
}

interface Fields {
  readonly signer: Signer;
  readonly value: string | undefined;
  readonly time: string | undefined;
  readonly validMs: number;
}

/** Returns the region that the client is set to, or null if the request does not show it. Verifies nothing. */
export function claimedRegionOf({ headers }: Pick<Exchange, "headers">): string | null {
  return /\/\d{8}\/([\w-]{1,64})\/sqs\//.exec(headers.authorization ?? "")?.[1] ?? null;
}

/** Parsing a signature costs more than verifying it, so this remembers the parts that repeat. It verifies nothing. */
export class SignatureReader {
  /** By the `Authorization` header without the value of its signature. */
  readonly #signers = new LruMap<string, Signer>(CACHED_CHARACTERS_MAX);
  #latest = { time: "", signedAtMs: Number.NaN };

  /** Returns null if the request is not signed. Throws if the signature is malformed or was not made recently. */
  read({ headers, rawQuery }: SignedRequest, nowMs: number): Signature | null {
    const { authorization } = headers;
    const fields = authorization === undefined ? fieldsOfQuery(rawQuery) : this.#fieldsOfHeader(authorization, headers["x-amz-date"]);
    if (fields === null) return null;
    const { signer, value = "", time = "", validMs } = fields;
    if (time !== this.#latest.time) this.#latest = { time, signedAtMs: parseTime(time) };
    const { signedAtMs } = this.#latest;
    if (Number.isNaN(signedAtMs) || !signer.scope.startsWith(time.slice(0, 8)) || !VALUE.test(value)) throw malformedSignature();
    // With an unsigned target, a captured request could be repeated as another action.
    const names = signer.headerNames;
    if (!names.includes("host") || (headers[TARGET_HEADER] !== undefined && !names.includes(TARGET_HEADER))) {
      throw new SqsError(
        "IncompleteSignature",
        `The signed headers (${shown(names.join(";"))}) must include host, and ${TARGET_HEADER} if it is sent.`,
      );
    }
    if (nowMs < signedAtMs - CLOCK_SKEW_MS_MAX || nowMs > signedAtMs + validMs) {
      const now = new Date(nowMs).toISOString();
      throw new SqsError("RequestExpired", `The request was signed at ${time}, and the server's time is ${now}. Check the client's clock.`);
    }
    return { signer, time, value: Uint8Array.fromHex(value) };
  }

  #fieldsOfHeader(authorization: string, time: string | undefined): Fields {
    const start = authorization.slice(0, -VALUE_LENGTH);
    let signer = this.#signers.touch(start);
    if (signer === undefined) {
      const [, credential, signedHeaders] = AUTHORIZATION_START.exec(start) ?? [];
      signer = parseSigner(credential, signedHeaders);
      this.#signers.set(start, signer, start.length);
    }
    return { signer, value: authorization.slice(-VALUE_LENGTH), time, validMs: CLOCK_SKEW_MS_MAX };
  }
}

function fieldsOfQuery(rawQuery: string): Fields | null {
  const query = new Map(parseForm(rawQuery));
  if (query.get("X-Amz-Algorithm") !== SIGV4_ALGORITHM) return null;
  return {
    signer: parseSigner(query.get("X-Amz-Credential"), query.get("X-Amz-SignedHeaders")),
    value: query.get(SIGNATURE_PARAMETER),
    time: query.get("X-Amz-Date"),
    validMs: Math.min(Number(query.get("X-Amz-Expires") ?? 0), PRESIGNED_SECONDS_MAX) * 1000 || CLOCK_SKEW_MS_MAX,
  };
}

function parseSigner(credential = "", signedHeaders = ""): Signer {
  const [, accessKeyId, scope] = CREDENTIAL.exec(credential) ?? [];
  if (accessKeyId === undefined || scope === undefined) throw malformedSignature();
  return { tokenId: tokenIdOf(accessKeyId), scope, headerNames: signedHeaders.split(";") };
}

function parseTime(time: string): number {
  return TIME.test(time) ? Date.parse(time.replace(TIME, "$1-$2-$3T$4:$5:$6Z")) : Number.NaN;
}

function malformedSignature(): SqsError {
  return new SqsError(
    "IncompleteSignature",
    `The request must be signed with ${SIGV4_ALGORITHM} for the service sqs, and have X-Amz-Date.`,
  );
}

/** The hash of the body is always computed here, whatever `X-Amz-Content-Sha256` claims. */
export function isSignedWith(signingKey: Uint8Array, signature: Signature, request: SignedRequest, body: Uint8Array): boolean {
  const { signer, time, value } = signature;
  const { method, rawPath, rawQuery } = request;
  const expected = signatureOf(signingKey, {
    method,
    path: rawPath === "/" ? rawPath : rawPath.split("/").map(uriEncode).join("/"),
    query: rawQuery === "" ? rawQuery : canonicalQuery(parseForm(rawQuery).filter(([name]) => name !== SIGNATURE_PARAMETER)),
    headers: signer.headerNames.map((name) => [name, headerOf(request, name)]),
    bodySha256: Bun.SHA256.hash(body, "hex"),
    time,
    scope: signer.scope,
  });
  return timingSafeEqual(value, expected);
}

/** HTTP/2 has the host only as its authority. */
function headerOf({ headers, authority }: SignedRequest, name: string): string {
  const value = Object.hasOwn(headers, name) ? headers[name] : name === "host" ? authority : null;
  return String(value ?? "");
}
