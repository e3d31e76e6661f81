/** Retention and `/_streams/{name}`, the same in both protocols except for the header names. */
import { utf8Encoder } from "../../lib/bytes.ts";
import { isStreamError, malformed, readOutcome, StreamError } from "../core/stream-error.ts";
import type { ContentTypeSetting, CreateOptions, Retention, SettingsChanges, StreamSettings } from "../core/stream-handle.ts";
import { assertWholeStream } from "../core/stream-path.ts";
import { isObject, parseJson } from "../core/values.ts";
import { checkFileFormat, readFilesSettings } from "./files-members.ts";
import { readNumber, topicError } from "./headers.ts";
import type { HttpRequest, HttpResponse, Transport } from "./transport.ts";

const RETENTION_LIMITS = ["retentionMs", "retentionBytes"] as const;

type RetentionHeaderNames = Readonly<Record<keyof Retention, string>>;

export function retentionHeaders(names: RetentionHeaderNames, options: CreateOptions): Record<string, string | undefined> {
  checkLimits({ retentionMs: options.retentionMs ?? null, retentionBytes: options.retentionBytes ?? null });
  return { [names.retentionMs]: options.retentionMs?.toString(), [names.retentionBytes]: options.retentionBytes?.toString() };
}

export function readRetention(names: RetentionHeaderNames, headers: Headers): Retention {
  return { retentionMs: readNumber(headers, names.retentionMs), retentionBytes: readNumber(headers, names.retentionBytes) };
}

/** Throws `unsupported` if the response to a create shows that the server ignored the retention headers. */
export function checkRetentionApplied(name: string, requested: CreateOptions, reported: Retention): void {
  if (RETENTION_LIMITS.every((limit) => requested[limit] === undefined || reported[limit] !== null)) return;
  throw new StreamError("unsupported", `the server does not support retention, so stream ${name} exists without it; upgrade the server`);
}

export type SettingsDocument = Readonly<Record<string, unknown>>;

export async function getSettings(transport: Transport, path: string, signal: AbortSignal | undefined): Promise<SettingsDocument> {
  return readDocument(await requestSettings(transport, { method: "GET", path, isRepeatable: true, signal }));
}

export async function patchSettings(
  transport: Transport,
  path: string,
  changes: SettingsChanges,
  signal: AbortSignal | undefined,
): Promise<SettingsDocument> {
  // Settings that were read can be sent back, with their status.
  const { contentType: _type, files, filesStatus: _status, ...limits }: SettingsDocument = { ...changes };
  checkFileFormat(files);
  checkLimits(limits);
  const headers = { "content-type": "application/json" };
  const body = utf8Encoder.encode(JSON.stringify(changes));
  const response = await requestSettings(transport, { method: "PATCH", path, headers, body, isRepeatable: true, signal });
  return readOutcome(() => readDocument(response));
}

/** `request.path` is the stream's own path. */
export async function requestSettings(transport: Transport, request: HttpRequest, query = ""): Promise<HttpResponse> {
  assertWholeStream(request.path, "settings");
  try {
    return await transport.request({ ...request, path: `/_streams${request.path}${query}` });
  } catch (error) {
    if (!isStreamError(error, "not_found") && !isStreamError(error, "method_not_allowed")) throw error;
    // A server without the route also responds with 404. If it is the stream that is missing, this request reports that.
    await transport.request({ method: "HEAD", path: request.path, isRepeatable: true, signal: request.signal });
    throw new StreamError("unsupported", "the server does not support stream settings; upgrade it", { cause: error });
  }
}

/** JSON turns NaN and Infinity into null, which would remove the limit. */
function checkLimits(limits: SettingsDocument): void {
  for (const [name, value] of Object.entries(limits)) {
    if (value === null || value === undefined) continue;
    if (typeof value !== "number" || !Number.isSafeInteger(value) || value < 0) {
      throw new StreamError("bad_request", `invalid ${name} ${value}: expected an integer from 0 to 2^53 - 1`);
    }
  }
}

function readDocument({ body }: HttpResponse): SettingsDocument {
  const document = parseJson(new TextDecoder().decode(body));
  if (isObject(document) && (typeof document.partitions === "number" || document.partitions === null)) return document;
  throw malformed("the response is not a stream's settings");
}

export function toStreamSettings(document: SettingsDocument): StreamSettings {
  if (typeof document.partitions !== "number") throw topicError();
  return {
    partitions: document.partitions,
    ...readContentTypeSetting(document),
    retentionMs: readLimit(document, "retentionMs"),
    retentionBytes: readLimit(document, "retentionBytes"),
    ...readFilesSettings(document),
  };
}

export function readContentTypeSetting({ contentType }: SettingsDocument): ContentTypeSetting {
  return typeof contentType === "string" ? { contentType } : {};
}

export function readLimit(document: SettingsDocument, name: string): number | null {
  const value = document[name] ?? null;
  if (value === null || typeof value === "number") return value;
  throw malformed(`${name} of the stream's settings is not a number`);
}
