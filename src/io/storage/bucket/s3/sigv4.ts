/**
 * Signs object requests with AWS Signature Version 4, in a header
 * (https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html) or in the query. Supports only paths that need
 * no escaping.
 *
 * The SDK's general signer would add about 0.15 ms to each append to a bucket, a tenth of the append's overhead on top of its
 * PUT (`docs/internals/dependencies.md`). Tests check that both signers produce the same signatures.
 */

import { canonicalQuery, deriveSigningKey, SIGV4_ALGORITHM, signatureOf, signedHeadersOf } from "../../../../lib/encoding/sigv4.ts";

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string;
  readonly expiration?: Date;
}

export interface SignableRequest {
  readonly method: string;
  /** Includes the port unless it is the scheme's default. */
  readonly host: string;
  /** Starts with a slash, contains only `A-Z a-z 0-9 . _ - ~ /`, and has no query. */
  readonly path: string;
  /** Names in lower case. All are signed. */
  readonly headers: Readonly<Record<string, string>>;
  /** Hex. */
  readonly bodySha256: string;
}

/** The signing key derived for one day and one secret. */
interface SigningKey {
  readonly credentials: Credentials;
  readonly scope: string;
  readonly key: Uint8Array;
}

export class S3Signer {
  #signingKey: SigningKey | null = null;

  constructor(
    private readonly region: string,
    private readonly service: string,
  ) {}

  /** Returns all headers to send except `host`, which the HTTP client adds. `atMs` is the store's wall-clock time. */
  sign({ method, host, path, headers, bodySha256 }: SignableRequest, credentials: Credentials, atMs: number): Record<string, string> {
    const time = timeOf(atMs);
    const scope = this.#scopeOf(time);
    const sent: Record<string, string> = { ...headers, "x-amz-content-sha256": bodySha256, "x-amz-date": time };
    if (credentials.sessionToken !== undefined) sent["x-amz-security-token"] = credentials.sessionToken;

    const signed = sortedEntries({ ...sent, host });
    const signature = signatureOf(this.#keyOf(credentials, scope), { method, path, query: "", headers: signed, bodySha256, time, scope });
    const credential = `${credentials.accessKeyId}/${scope}`;
    sent.authorization = `${SIGV4_ALGORITHM} Credential=${credential}, SignedHeaders=${signedHeadersOf(signed)}, Signature=${signature.toHex()}`;
    return sent;
  }

  /** Returns the query of a presigned URL, which includes `parameters`. The body is not signed. */
  presign(
    { method, host, path, headers }: Omit<SignableRequest, "bodySha256">,
    parameters: Readonly<Record<string, string>>,
    credentials: Credentials,
    { atMs, validSeconds }: { readonly atMs: number; readonly validSeconds: number },
  ): string {
    const time = timeOf(atMs);
    const scope = this.#scopeOf(time);
    const signed = sortedEntries({ ...headers, host });
    const query = canonicalQuery(
      Object.entries({
        ...parameters,
        "X-Amz-Algorithm": SIGV4_ALGORITHM,
        "X-Amz-Credential": `${credentials.accessKeyId}/${scope}`,
        "X-Amz-Date": time,
        "X-Amz-Expires": String(validSeconds),
        "X-Amz-SignedHeaders": signedHeadersOf(signed),
        ...(credentials.sessionToken === undefined ? {} : { "X-Amz-Security-Token": credentials.sessionToken }),
      }),
    );
    const parts = { method, path, query, headers: signed, bodySha256: "UNSIGNED-PAYLOAD", time, scope };
    return `${query}&X-Amz-Signature=${signatureOf(this.#keyOf(credentials, scope), parts).toHex()}`;
  }

  #scopeOf(time: string): string {
    return `${time.slice(0, 8)}/${this.region}/${this.service}/aws4_request`;
  }

  #keyOf(credentials: Credentials, scope: string): Uint8Array {
    if (this.#signingKey?.credentials !== credentials || this.#signingKey.scope !== scope) {
      this.#signingKey = { credentials, scope, key: deriveSigningKey(credentials.secretAccessKey, scope) };
    }
    return this.#signingKey.key;
  }
}

function timeOf(atMs: number): string {
  return new Date(atMs).toISOString().replace(/[-:]|\.\d+/g, "");
}

function sortedEntries(values: Readonly<Record<string, string>>): [string, string][] {
  return Object.entries(values).sort(([left], [right]) => (left < right ? -1 : 1));
}
