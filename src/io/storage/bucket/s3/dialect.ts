/**
 * The S3 API, of AWS, MinIO and others. Objects are created and read with requests that we sign and send with `fetch`. Lists and batch
 * deletes use the AWS SDK (see `docs/internals/dependencies.md`).
 */
import { DeleteObjectsCommand, ListObjectsV2Command, type ListObjectsV2CommandOutput } from "@aws-sdk/client-s3";
import type { Logger } from "../../../../lib/telemetry/log.ts";
import type { DeleteOutcome, ListedObject, Presigner, StoredDigest } from "../../object-store.ts";
import type { S3Config } from "../transport/config.ts";
import type { Dialect, PageRequest, PutAttempt, PutOutcome, RawPage, StreamedPut } from "../transport/dialect.ts";
import { BucketError, badResponse, errorResponse, hasErrorCode } from "../transport/errors.ts";
import type { Download, ObjectResponse } from "../transport/http.ts";
import { type ByteRange, rangeBody, rangeHeaders, readStatuses, totalOf, wholeBody } from "../transport/object-body.ts";
import type { BucketSettings, SettingsReader } from "../transport/settings.ts";
import { readErrorDocument } from "../transport/xml.ts";
import { encryptionHeaders, type S3Connection } from "./connection.ts";
import { S3Presigner } from "./presigner.ts";
import { ARCHIVES, readS3Settings } from "./settings.ts";
import { hashBody } from "./sha256.ts";

const TOKEN_HEADER = "x-amz-meta-pico-create";
const FIRST_BYTE: ByteRange = { start: 0, end: 1 };

/** Statuses that mean the store does not support the DeleteObjects request, regardless of its keys. */
const UNSUPPORTED_STATUSES: readonly (number | null)[] = [400, 405, 411, 415, 501];
/** Permanent errors that have one of those statuses but would fail single-key deletes too. */
const UNRELATED_CODES: readonly string[] = [
  "AuthorizationHeaderMalformed",
  "IllegalLocationConstraintException",
  "InvalidBucketName",
  "InvalidToken",
];

export class S3Dialect implements Dialect {
  readonly config: S3Config;
  readonly origin: string;
  readonly isOrdered: boolean;
  /** Absent for a directory bucket, whose session credentials last only five minutes. */
  readonly presigner: Presigner | undefined;
  readonly deleteRefusals: ReadonlySet<string> = new Set(["AccessDenied"]);
  readonly #connection: S3Connection;
  readonly #log: Logger;

  constructor(connection: S3Connection, log: Logger) {
    this.config = connection.config;
    this.origin = connection.origin;
    this.isOrdered = !this.config.isExpress;
    this.presigner = this.config.isExpress ? undefined : new S3Presigner(connection);
    this.#connection = connection;
    this.#log = log;
  }

  async preparePut(key: string, body: Uint8Array, createToken: string | null): Promise<PutAttempt> {
    const bodySha256 = await hashBody(body);
    const headers = {
      ...(createToken !== null && { "if-none-match": "*" }),
      "content-type": "application/octet-stream",
      ...(createToken !== null && { [TOKEN_HEADER]: createToken }),
      ...encryptionHeaders(this.#connection),
    };
    const expected = putStatuses(createToken !== null);
    return async (signal) =>
      outcomeOfPut(await this.#connection.request({ method: "PUT", key, headers, body, bodySha256, signal }, expected));
  }

  async putStream({ key, body, digest, isConditional }: StreamedPut, signal: AbortSignal): Promise<PutOutcome> {
    const headers = {
      ...(isConditional && { "if-none-match": "*" }),
      "content-type": "application/octet-stream",
      "content-length": String(digest.sizeBytes),
      ...encryptionHeaders(this.#connection),
    };
    const request = { method: "PUT", key, headers, body, bodySha256: digest.sha256, signal } as const;
    return outcomeOfPut(await this.#connection.request(request, putStatuses(isConditional)));
  }

  async readCreateToken(key: string, signal: AbortSignal): Promise<{ readonly token: string | null } | null> {
    const { status, headers } = await this.#connection.request({ method: "HEAD", key, signal }, [200, 400, 404]);
    // A response to a HEAD has no error code. The PUT was well-formed, so this is throttling or an expired token.
    if (status === 400) throw badResponse(status, "the store rejected a HEAD without giving a reason");
    return status === 404 ? null : { token: headers.get(TOKEN_HEADER) };
  }

  async get(key: string, range: ByteRange | null, download: Download): Promise<ObjectResponse | null> {
    try {
      const response = await this.#connection.request(
        { method: "GET", key, headers: rangeHeaders(range), ...download },
        readStatuses(range),
      );
      // Without this check, an empty response from a server that is not S3 would look like an empty object.
      if (response.status !== 416 && response.headers.get("etag") === null) throw badResponse(response.status, "the response has no ETag");
      return response;
    } catch (error) {
      // A missing bucket or a misconfigured gateway also returns 404.
      if (hasErrorCode(error, "NoSuchKey") && error.failure.status === 404) return null;
      throw error;
    }
  }

  /** Uses a one-byte GET, because a 404 to a HEAD has no body to say what is missing. */
  async readSize(key: string, signal: AbortSignal): Promise<number | null> {
    const response = await this.get(key, FIRST_BYTE, { signal, rangeBytesMax: 1 });
    if (response === null) return null;
    if (response.status === 200) return wholeBody(response).length;
    // Only an empty object has no first byte.
    if (response.status === 416) return 0;
    rangeBody(response, FIRST_BYTE);
    return totalOf(response);
  }

  async readDigest(key: string, signal: AbortSignal): Promise<StoredDigest | null> {
    const request = { method: "HEAD", key, headers: { "x-amz-checksum-mode": "ENABLED" }, signal } as const;
    const { status, headers } = await this.#connection.request(request, [200, 400, 404]);
    const length = headers.get("content-length") ?? "";
    // The checksum of a multipart upload has a suffix, and is not a hash of the bytes.
    const checksum = /^[A-Za-z0-9+/]{43}=$/.exec(headers.get("x-amz-checksum-sha256") ?? "")?.[0];
    if (status !== 200 || !/^\d+$/.test(length)) return null;
    const sha256 = checksum === undefined ? null : Uint8Array.fromBase64(checksum).toHex();
    return { sizeBytes: Number(length), sha256, etag: headers.get("etag") ?? undefined };
  }

  async listPage({ prefix, after, token, limit }: PageRequest, abortSignal: AbortSignal): Promise<RawPage> {
    const command = new ListObjectsV2Command({
      Bucket: this.config.bucket,
      Prefix: prefix,
      MaxKeys: limit,
      ...(token === null ? {} : { ContinuationToken: token }),
      ...(after === null || token !== null ? {} : { StartAfter: after }),
    });
    return readPage(await this.#connection.control((client) => client.send(command, { abortSignal })));
  }

  async delete(key: string, signal: AbortSignal): Promise<void> {
    try {
      await this.#connection.request({ method: "DELETE", key, signal }, [200, 202, 204]);
    } catch (error) {
      if (!hasErrorCode(error, "NoSuchKey")) throw error;
    }
  }

  async deleteBatch(keys: readonly string[], abortSignal: AbortSignal): Promise<readonly DeleteOutcome[] | null> {
    const { bucket } = this.config;
    const command = new DeleteObjectsCommand({ Bucket: bucket, Delete: { Objects: keys.map((key) => ({ Key: key })), Quiet: false } });
    try {
      const { Deleted: deleted = [], Errors: errors = [] } = await this.#connection.control((client) =>
        client.send(command, { abortSignal }),
      );
      const outcomes = deleted.map(({ Key: key = "" }): DeleteOutcome => ({ key, deleted: true }));
      for (const { Key: key = "", Code: code = "Error", Message: message = "the store gave no reason" } of errors) {
        outcomes.push(code === "NoSuchKey" ? { key, deleted: true } : { key, deleted: false, code, message });
      }
      return outcomes;
    } catch (error) {
      if (!isUnsupported(error)) throw error;
      this.#log.info("DeleteObjects is not supported; deleting keys one at a time", { bucket, code: error.failure.code });
      return null;
    }
  }

  readSettings(reader: SettingsReader, prefix: string): Promise<BucketSettings> {
    return readS3Settings(this.#connection, reader, prefix);
  }

  readSkewMs(signal: AbortSignal): Promise<number | null> {
    return this.#connection.readSkewMs(signal);
  }

  close(): void {
    this.#connection.close();
  }
}

function putStatuses(isConditional: boolean): number[] {
  return isConditional ? [200, 201, 412] : [200, 201];
}

/** Throws `BucketError` for a success that a healthy store never sends. */
function outcomeOfPut({ status, headers, body }: ObjectResponse): PutOutcome {
  if (status === 412) {
    const { code, message } = readErrorDocument(body);
    return { rejection: errorResponse(status, code ?? "Status412", message ?? "status 412") };
  }
  if (body.length > 0 && new TextDecoder().decode(body).includes("<Error")) {
    throw badResponse(status, `the ${status} response contains an error document`);
  }
  if (headers.get("etag") === null) throw badResponse(status, `the ${status} response has no ETag`);
  return "created";
}

function readPage(output: ListObjectsV2CommandOutput): RawPage {
  const { Contents: contents = [], IsTruncated: isTruncated, KeyCount: count, NextContinuationToken: token } = output;
  if (typeof isTruncated !== "boolean") throw badResponse(200, "the response is not an object listing");
  if (count !== undefined && count !== contents.length)
    throw badResponse(200, `the list has ${contents.length} keys, but its KeyCount is ${count}`);
  if (isTruncated && (token === undefined || token === "")) throw badResponse(200, "the list is truncated but has no continuation token");
  const objects = contents.map(({ Key: key, Size: size, LastModified: modified, StorageClass: storageClass = "" }): ListedObject => {
    if (key === undefined || size === undefined || modified === undefined) {
      throw badResponse(200, "a listed object lacks a key, size or time");
    }
    const object = { key, sizeBytes: size, modifiedMs: modified.getTime() };
    return ARCHIVES.has(storageClass) ? { ...object, isFrozen: true } : object;
  });
  return { objects, token: isTruncated ? (token ?? null) : null };
}

function isUnsupported(error: unknown): error is BucketError {
  if (!(error instanceof BucketError)) return false;
  const { status, code, isRetryable } = error.failure;
  return !isRetryable && UNSUPPORTED_STATUSES.includes(status) && !UNRELATED_CODES.includes(code);
}
