/** The header with which a PUT turns on a stream's files. */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { EXPORT_FORMATS } from "../../../metadata/commands/file-commands.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import type { Exchange } from "../server/exchange.ts";
import type { StreamProtocol } from "./stream-protocol.ts";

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
  await context.files.enable(name, format).catch((error: unknown) => {
    if (response.status !== 201 || !isPicoError(error, "unavailable")) throw error;
    throw new PicoError("unknown_outcome", `${name} was created, but its files are not turned on yet; repeat the request`, {}, error);
  });
  return response;
}
