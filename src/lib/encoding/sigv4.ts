/**
 * The canonical form and the signature of AWS Signature Version 4, for the requests that a node sends to a bucket and those that it gets
 * from clients of SQS (https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html).
 */

export const SIGV4_ALGORITHM = "AWS4-HMAC-SHA256";

/** Any run of white space but a single space, which most values would otherwise be copied for. */
const EXTRA_SPACE = /\s{2,}|[^\S ]/g;

type Pair = readonly [name: string, value: string];

/** The parts of a request that its signature covers. */
export interface SignedParts {
  readonly method: string;
  /** Already escaped. */
  readonly path: string;
  /** As `canonicalQuery` returns it. */
  readonly query: string;
  /** With names in lower case, and in the order of `SignedHeaders`. */
  readonly headers: readonly Pair[];
  /** Hex, or `UNSIGNED-PAYLOAD`. */
  readonly bodySha256: string;
  /** As in `20270105T120000Z`. */
  readonly time: string;
  /** As in `20270105/eu-west-1/s3/aws4_request`. */
  readonly scope: string;
}

export function deriveSigningKey(secretAccessKey: string, scope: string): Uint8Array {
  return scope.split("/").reduce<Uint8Array>(hmac, Buffer.from(`AWS4${secretAccessKey}`));
}

export function signatureOf(signingKey: Uint8Array, { method, path, query, headers, bodySha256, time, scope }: SignedParts): Uint8Array {
  let headerLines = "";
  for (const [name, value] of headers) headerLines += `${name}:${value.trim().replace(EXTRA_SPACE, " ")}\n`;
  const canonicalRequest = `${method}\n${path}\n${query}\n${headerLines}\n${signedHeadersOf(headers)}\n${bodySha256}`;
  return hmac(signingKey, `${SIGV4_ALGORITHM}\n${time}\n${scope}\n${Bun.SHA256.hash(canonicalRequest, "hex")}`);
}

/** Returns the value of `SignedHeaders`. */
export function signedHeadersOf(headers: readonly Pair[]): string {
  return headers.map(([name]) => name).join(";");
}

/** Escapes the parameters, and sorts them by name and then by value. */
export function canonicalQuery(parameters: readonly Pair[]): string {
  // Unlike `=`, this separator sorts before every character of an escaped name.
  const pairs = parameters.map((pair) => pair.map(uriEncode).join("\0"));
  return pairs.sort().join("&").replaceAll("\0", "=");
}

/** SigV4 escapes five characters that `encodeURIComponent` leaves. */
export function uriEncode(text: string): string {
  return encodeURIComponent(text.toWellFormed()).replace(/[!'()*]/g, (mark) => `%${mark.charCodeAt(0).toString(16).toUpperCase()}`);
}

function hmac(key: Uint8Array, text: string): Uint8Array {
  return new Bun.CryptoHasher("sha256", key).update(text).digest();
}
