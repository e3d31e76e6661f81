/** The requests that concern only a stream's or topic's files, the same in both protocols. */

import { isObject } from "../../lib/encoding/json-value.ts";
import { isStreamError, malformed, readOutcome, StreamError } from "../core/errors/stream-error.ts";
import type { CallOptions } from "../core/options.ts";
import type { FilesCreateOptions, FilesStatus } from "../core/stream/files.ts";
import { parseJson } from "../core/values.ts";
import { readFilesSettings } from "./setting-fields.ts";
import { getSettings, requestSettings } from "./stream-settings.ts";
import type { Transport } from "./transport.ts";

/** Throws `unsupported` if the server ignored the header of a create. Only the settings show that. */
export async function checkFilesApplied(
  transport: Transport,
  { name, path }: { readonly name: string; readonly path: string },
  { files, signal }: FilesCreateOptions & CallOptions,
): Promise<void> {
  if (!files) return;
  try {
    if ((await getSettings(transport, path, signal)).files !== undefined) return;
  } catch (error) {
    // A token that may only create cannot check.
    if (isStreamError(error, "permission_denied")) return;
    if (!isStreamError(error, "unsupported")) throw transport.afterEffect(error, signal);
  }
  throw new StreamError("unsupported", `the server does not support files, so ${name} exists without them; upgrade the server`);
}

export async function flushFiles(transport: Transport, path: string, signal: AbortSignal | undefined): Promise<FilesStatus> {
  const { body } = await requestSettings(transport, { method: "POST", path, isRepeatable: true, signal }, "?flush");
  const { filesStatus } = readOutcome(() => {
    const document = parseJson(new TextDecoder().decode(body));
    if (!isObject(document) || !("files" in document)) throw malformed("the response is not the status of a stream's files");
    return readFilesSettings(document);
  });
  if (filesStatus === undefined) throw new StreamError("conflict", "the files were turned off during the flush; turn them on again");
  return filesStatus;
}
