/** AWS Signature Version 4, in the `Authorization` header or in the query of a presigned URL. */

import { hash, timingSafeEqual } from "node:crypto";
import { canonicalQuery, SIGV4_ALGORITHM, signatureOf, uriEncode } from "../../../lib/encoding/sigv4.ts";
import type { Exchange } from "../../http/server/exchange.ts";
import { SqsError, shown } from "./errors.ts";
import { TARGET_HEADER } from "./json-protocol.ts";
import { parseForm } from "./query-protocol.ts";

const SIGNATURE_PARAMETER = "X-Amz-Signature";
/** How far the client's clock may differ, as in AWS. */
const CLOCK_SKEW_MS_MAX = 15 * 60_000;
const PRESIGNED_SECONDS_MAX = 7 * 24 * 3600;

const AUTHORIZATION = /^AWS4-HMAC-SHA256 +Credential=([^, ]+)[, ]+SignedHeaders=([^, ]+)[, ]+Signature=([^, ]+)$/;
const CREDENTIAL = /^([^/]+)\/(\d{8}\/[\w-]{1,64}\/sqs\/aws4_request)$/;
const TIME = /^(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z$/;

type SignedRequest = Pick<Exchange, "method" | "rawPath" | "rawQuery" | "headers" | "authority">;

export interface Signature {
  readonly accessKeyId: string;
  /** The day, the region and the service, from which the signing key is derived. */
  readonly scope: string;
  readonly time: string;
  /** The names, joined by semicolons. */
  readonly signedHeaders: string;
  readonly value: Uint8Array;
}

/** Returns the region that the client is set to, or null if the request does not show it. Verifies nothing. */
export function claimedRegionOf({ headers }: Pick<Exchange, "headers">): string | null {
  return /\/\d{8}\/([\w-]{1,64})\/sqs\//.exec(headers.authorization ?? "")?.[1] ?? null;
}

/** Returns null if the request is not signed. Throws if the signature is malformed or was not made recently. */
export function readSignature({ headers, rawQuery }: SignedRequest, nowMs: number): Signature | null {
  if (headers.authorization !== undefined) {
    const [, credential, signedHeaders, value] = AUTHORIZATION.exec(headers.authorization) ?? [];
    return checkFields({ credential, signedHeaders, value, time: headers["x-amz-date"], validMs: CLOCK_SKEW_MS_MAX }, headers, nowMs);
  }
  const query = new Map(parseForm(rawQuery));
  if (query.get("X-Amz-Algorithm") !== SIGV4_ALGORITHM) return null;
  const fields = {
    credential: query.get("X-Amz-Credential"),
    signedHeaders: query.get("X-Amz-SignedHeaders"),
    value: query.get(SIGNATURE_PARAMETER),
    time: query.get("X-Amz-Date"),
    validMs: Math.min(Number(query.get("X-Amz-Expires") ?? 0), PRESIGNED_SECONDS_MAX) * 1000 || CLOCK_SKEW_MS_MAX,
  };
  return checkFields(fields, headers, nowMs);
}

type Fields = Readonly<Record<"credential" | "signedHeaders" | "value" | "time", string | undefined>> & { readonly validMs: number };

function checkFields(fields: Fields, headers: SignedRequest["headers"], nowMs: number): Signature {
  const { credential = "", signedHeaders = "", value = "", time = "", validMs } = fields;
  const [, accessKeyId, scope] = CREDENTIAL.exec(credential) ?? [];
  const signedAtMs = TIME.test(time) ? Date.parse(time.replace(TIME, "$1-$2-$3T$4:$5:$6Z")) : Number.NaN;
  if (accessKeyId === undefined || !scope?.startsWith(time.slice(0, 8)) || Number.isNaN(signedAtMs) || !/^[0-9a-f]{64}$/.test(value)) {
    throw new SqsError(
      "IncompleteSignature",
      `The request must be signed with ${SIGV4_ALGORITHM} for the service sqs, and have X-Amz-Date.`,
    );
  }
  // With an unsigned target, a captured request could be repeated as another action.
  const names = signedHeaders.split(";");
  if (!names.includes("host") || (headers[TARGET_HEADER] !== undefined && !names.includes(TARGET_HEADER))) {
    throw new SqsError(
      "IncompleteSignature",
      `The signed headers (${shown(signedHeaders)}) must include host, and ${TARGET_HEADER} if it is sent.`,
    );
  }
  if (nowMs < signedAtMs - CLOCK_SKEW_MS_MAX || nowMs > signedAtMs + validMs) {
    const now = new Date(nowMs).toISOString();
    throw new SqsError("RequestExpired", `The request was signed at ${time}, and the server's time is ${now}. Check the client's clock.`);
  }
  return { accessKeyId, scope, time, signedHeaders, value: Uint8Array.fromHex(value) };
}

/** The hash of the body is always computed here, whatever `X-Amz-Content-Sha256` claims. */
export function isSignedWith(signingKey: Uint8Array, signature: Signature, request: SignedRequest, body: Uint8Array): boolean {
  const { scope, time, signedHeaders, value } = signature;
  const expected = signatureOf(signingKey, {
    method: request.method,
    path: request.rawPath.split("/").map(uriEncode).join("/"),
    query: canonicalQuery(parseForm(request.rawQuery).filter(([name]) => name !== SIGNATURE_PARAMETER)),
    headers: signedHeaders.split(";").map((name) => [name, headerOf(request, name)]),
    bodySha256: hash("sha256", body),
    time,
    scope,
  });
  return timingSafeEqual(value, expected);
}

/** HTTP/2 has the host only as its authority. */
function headerOf({ headers, authority }: SignedRequest, name: string): string {
  const value = Object.hasOwn(headers, name) ? headers[name] : name === "host" ? authority : null;
  return String(value ?? "");
}
