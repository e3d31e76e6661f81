/** Parses the XML of Blob Storage's responses. A success that lacks a required field is an error. */
import type { ListedObject } from "../../object-store.ts";
import type { RawPage } from "../transport/dialect.ts";
import { asRetryable, type BucketError, badResponse, errorResponse } from "../transport/errors.ts";
import type { ObjectResponse } from "../transport/http.ts";
import { childOf, parseXml, readErrorDocument, textOf, type XmlContent } from "../transport/xml.ts";

export interface BlobPage extends RawPage {
  /** Whether an entry says that it is a file or a directory, which it does only in a hierarchical namespace. */
  readonly isHierarchical: boolean;
}

export function parsePage(response: ObjectResponse): BlobPage {
  const listing = childOf(parseXml(response.body), "EnumerationResults");
  const blobs = childOf(listing, "Blobs");
  if (blobs === undefined) throw badResponse(response.status, "the response is not an object listing");
  const entries = [childOf(blobs, "Blob") ?? []].flat();
  const types = entries.map((entry) => textOf(childOf(entry, "Properties"), "ResourceType"));
  return {
    objects: entries.map(parseEntry),
    token: textOf(listing, "NextMarker"),
    isHierarchical: types.includes("file") || types.includes("directory"),
  };
}

function parseEntry(entry: XmlContent): ListedObject {
  // A name with characters that XML forbids is percent-encoded, and has an attribute that says so. It is never one of our keys.
  const encodedName = textOf(childOf(entry, "Name"), "#text");
  const key = encodedName === null ? textOf(entry, "Name") : decodeURIComponent(encodedName);
  const properties = childOf(entry, "Properties");
  const size = textOf(properties, "Content-Length") ?? "";
  const modifiedMs = Date.parse(textOf(properties, "Last-Modified") ?? "");
  if (key === null || !/^\d+$/.test(size) || Number.isNaN(modifiedMs)) throw badResponse(200, "a listed object lacks a name, size or time");
  return { key, sizeBytes: Number(size), modifiedMs, ...(textOf(properties, "AccessTier") === "Archive" && { isFrozen: true }) };
}

/** Reads the properties of the Blob service. Returns 0 if soft delete is off. */
export function parseSoftDeleteDays(response: ObjectResponse): number {
  const policy = childOf(childOf(parseXml(response.body), "StorageServiceProperties"), "DeleteRetentionPolicy");
  return textOf(policy, "Enabled") === "true" ? Number(textOf(policy, "Days")) : 0;
}

/** Builds the error for a response with an unexpected status. The code is also in a header, so the response to a HEAD has one too. */
export function parseRejection({ status, headers, body }: ObjectResponse): BucketError {
  if (status < 300) return badResponse(status, `unexpected status ${status} for this request`);
  const document = readErrorDocument(body);
  const code = headers.get("x-ms-error-code") ?? document.code ?? `Status${status}`;
  // The other lines have the request's id and time.
  const error = errorResponse(status, code, document.message?.split("\n")[0] ?? `status ${status}`);
  return code === "Md5Mismatch" ? asRetryable(error) : error;
}
