/** The parts of requests that concern a stream's files: the header of a PUT, and the members of its configuration. */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { FILES_INTERVAL_MS_MAX, FILES_INTERVAL_MS_MIN } from "../../../lib/limits.ts";
import { FILE_FORMATS, type FileFormat, type FilesChange } from "../../../metadata/commands/file-commands.ts";
import { FILES_INTERVAL_MS_DEFAULT } from "../../../metadata/state/file-export.ts";
import type { FilesStatus } from "../../../services/export/file-service.ts";
import { invalidMember, isWholeNumber } from "../../../wire/json-object.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import type { Exchange } from "../server/exchange.ts";
import type { TopicProtocol } from "./topic-protocol.ts";

function findFormat(value: unknown): FileFormat | undefined {
  return FILE_FORMATS.find((format) => format === value);
}

/** Calls `create`, and then turns the export on if the request asks for it. A repeated request completes one that failed in between. */
export async function createWithFiles(
  { context, names }: TopicProtocol,
  { headers }: Exchange,
  name: string,
  create: () => MaybePromise<Response>,
): Promise<Response> {
  const given = headers[names.files] ?? "";
  const format = findFormat(given.toLowerCase());
  if (format === undefined) throw invalidField("header", names.files, FILE_FORMATS.join(" or "), given);
  context.files.checkAvailable();
  const response = await create();
  if (!response.ok) return response;
  await context.files.enable(name, format).catch((error: unknown) => {
    if (response.status !== 201 || !isPicoError(error, "unavailable")) throw error;
    throw new PicoError("unknown_outcome", `${name} was created, but its files are not turned on yet; repeat the request`, {}, error);
  });
  return response;
}

/** Returns null for a member that does not concern files. */
export function readFilesMember(member: string, value: unknown): FilesChange | null {
  switch (member) {
    case "files": {
      const format = value === null ? null : findFormat(value);
      if (format !== undefined) return { format };
      throw invalidMember(member, '"parquet" or "jsonl", or null for none', value);
    }
    case "filesIntervalMs": {
      const intervalMs = value ?? FILES_INTERVAL_MS_DEFAULT;
      if (isWholeNumber(intervalMs, FILES_INTERVAL_MS_MIN, FILES_INTERVAL_MS_MAX)) return { intervalMs };
      const range = `${FILES_INTERVAL_MS_MIN} to ${FILES_INTERVAL_MS_MAX}`;
      throw invalidMember(member, `a whole number from ${range}, or null for the default of ${FILES_INTERVAL_MS_DEFAULT}`, value);
    }
    // A document can be sent back as it is.
    case "filesStatus":
      return {};
    default:
      return null;
  }
}

export function filesMembers(status: FilesStatus | null): object {
  if (status === null) return {};
  const { format, intervalMs, ...filesStatus } = status;
  return { files: format, filesIntervalMs: intervalMs, filesStatus };
}
