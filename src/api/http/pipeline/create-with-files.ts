/** The header with which a PUT turns on a stream's files. */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { EXPORT_FORMATS } from "../../../metadata/commands/file-commands.ts";
import { CHANGE_PERMISSIONS } from "../../../services/streams/settings-rights.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import type { Exchange } from "../server/exchange.ts";
import type { StreamProtocol } from "./stream-protocol.ts";

/** Within this time, a request may be a retry of the one that has created the stream, or have raced with it. */
const CREATE_RETRY_MS = 60_000;

/** Calls `create`, and then turns the export on if the request asks for it. A repeated request completes one that failed in between. */
export async function createWithFiles(
  { context, names }: StreamProtocol,
  { headers, grant }: Exchange,
  name: string,
  create: () => MaybePromise<Response>,
): Promise<Response> {
  const given = headers[names.files] ?? "";
  const format = EXPORT_FORMATS.find((known) => known === given.toLowerCase());
  if (format === undefined) throw invalidField("header", names.files, EXPORT_FORMATS.join(" or "), given);
  await context.queues.authorizedBy(grant).requireErrorsOf(name, "export");
  const response = await create();
  if (!response.ok) return response;
  const changesSetting = grant !== null && response.status !== 201 && (await context.files.formatOf(name)) === null;
  if (changesSetting && (context.files.ageMsOf(name) ?? 0) > CREATE_RETRY_MS) {
    grant.requireAll(CHANGE_PERMISSIONS, [{ exact: name }], "turn on the files of a stream that exists");
  }
  await context.files.enable(name, format).catch((error: unknown) => {
    if (response.status !== 201 || !isPicoError(error, "unavailable")) throw error;
    throw new PicoError("unknown_outcome", `${name} was created, but its files are not turned on yet; repeat the request`, {}, error);
  });
  return response;
}
