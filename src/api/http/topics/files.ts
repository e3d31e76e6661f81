/** The parts of requests that concern a stream's files: the header of a PUT, and the members of its configuration. */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { FILE_FORMATS } from "../../../metadata/commands/file-commands.ts";
import type { FilesStatus } from "../../../services/export/file-service.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import { byName, storedValue } from "../../../wire/setting.ts";
import { FILES_SETTINGS } from "../../../wire/stream-settings.ts";
import type { Exchange } from "../server/exchange.ts";
import type { TopicProtocol } from "./topic-protocol.ts";

/** Calls `create`, and then turns the export on if the request asks for it. A repeated request completes one that failed in between. */
export async function createWithFiles(
  { context, names }: TopicProtocol,
  { headers }: Exchange,
  name: string,
  create: () => MaybePromise<Response>,
): Promise<Response> {
  const given = headers[names.files] ?? "";
  const format = FILE_FORMATS.find((known) => known === given.toLowerCase());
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

export function filesMembers(status: FilesStatus | null): object {
  if (status === null) return {};
  const state = Object.entries(status).filter(([field]) => !FILES_SETTINGS.some(({ key }) => key === field));
  return { ...byName(FILES_SETTINGS, (setting) => storedValue(setting, { files: status })), filesStatus: Object.fromEntries(state) };
}
