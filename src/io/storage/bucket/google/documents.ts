/** Parses the JSON of Cloud Storage's responses. A success that lacks a required field is an error. */
import { tryParseObject } from "../../../../lib/encoding/json-value.ts";
import type { ListedObject } from "../../object-store.ts";
import type { RawPage } from "../transport/dialect.ts";
import { asRetryable, BucketError, badResponse, errorResponse } from "../transport/errors.ts";
import type { ObjectResponse } from "../transport/http.ts";

export const TOKEN_METADATA = "pico-create";
const MESSAGE_LENGTH_MAX = 1000;

export type JsonObject = Readonly<Record<string, unknown>>;

export interface ObjectResource {
  readonly sizeBytes: number;
  readonly generation: string;
  /** In base64. */
  readonly crc32c: string | null;
  readonly createToken: string | null;
}

/** Anything but an object counts as an empty one. */
export function objectOf(value: unknown): JsonObject {
  return typeof value === "object" && value !== null ? { ...value } : {};
}

export function arrayOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

function textOf(value: unknown): string | null {
  return typeof value === "string" && value !== "" ? value : null;
}

/** Google writes 64-bit integers as strings. */
function digitsOf(value: unknown): string | null {
  return /^\d+$/.test(String(value)) ? String(value) : null;
}

/** A body that is not JSON counts as an empty object. */
export function documentOf({ body }: ObjectResponse): JsonObject {
  return tryParseObject(new TextDecoder().decode(body)) ?? {};
}

export function parseObject(response: ObjectResponse, key: string): ObjectResource {
  const document = documentOf(response);
  const size = digitsOf(document.size);
  const generation = digitsOf(document.generation);
  if (document.name !== key || size === null || generation === null)
    throw badResponse(response.status, "the response does not describe the object");
  const createToken = textOf(objectOf(document.metadata)[TOKEN_METADATA]);
  return { sizeBytes: Number(size), generation, crc32c: textOf(document.crc32c), createToken };
}

export function parsePage(response: ObjectResponse): RawPage {
  const { kind, items = [], nextPageToken } = documentOf(response);
  if (kind !== "storage#objects" || !Array.isArray(items)) throw badResponse(response.status, "the response is not an object listing");
  const objects = items.map(objectOf).map((item): ListedObject => {
    const key = textOf(item.name);
    const size = digitsOf(item.size);
    const modifiedMs = Date.parse(textOf(item.timeCreated) ?? "");
    if (key === null || size === null || Number.isNaN(modifiedMs))
      throw badResponse(response.status, "a listed object lacks a name, size or time");
    return { key, sizeBytes: Number(size), modifiedMs };
  });
  return { objects, token: textOf(nextPageToken) };
}

/** Whether a 404 says that the object is missing. That of a missing bucket has the same status and code. */
export function saysNoSuchObject(response: ObjectResponse): boolean {
  return messageOf(response)?.startsWith("No such object") === true;
}

/** Builds the error for a response with an unexpected status. */
export function parseRejection(response: ObjectResponse): BucketError {
  const { status } = response;
  if (status < 300) return badResponse(status, `unexpected status ${status} for this request`);
  const [detail] = arrayOf(objectOf(documentOf(response).error).errors);
  const reason = textOf(objectOf(detail).reason) ?? "";
  const message = messageOf(response) ?? `status ${status}`;
  const error = errorResponse(status, /^[\w.-]{1,100}$/.test(reason) ? reason : `Status${status}`, message);
  // Google's front end gave up on the request, which may have reached the store.
  if (status === 408 || status === 499) return new BucketError({ ...error.failure, isRetryable: true, isInDoubt: true });
  // Only the text tells a body that was damaged on its way from other invalid requests. A 409 is a race with another change.
  return status === 409 || (status === 400 && /\bCRC32C\b/i.test(message)) ? asRetryable(error) : error;
}

/** The error of a download is plain text. A page of HTML, such as a proxy's, is left out. */
function messageOf(response: ObjectResponse): string | null {
  const text = new TextDecoder().decode(response.body).trim();
  const message = textOf(objectOf(documentOf(response).error).message) ?? (/^[^<{]/.test(text) ? text : null);
  return message?.split("\n")[0]?.slice(0, MESSAGE_LENGTH_MAX) ?? null;
}
