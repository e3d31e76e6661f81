/** An append with `Pico-Create: true` or `Stream-Create: true` creates its stream if there is none. */

import { isPicoError } from "../../../lib/errors.ts";
import type { CreateRequest, StreamService } from "../../../services/streams/stream-service.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import type { ProtocolHeaders } from "../../../wire/header-names.ts";
import type { Exchange } from "../server/exchange.ts";

/** A segment of a topic is never created this way. */
export function asksToCreate({ headers, topicId }: Exchange, names: ProtocolHeaders): boolean {
  return isFlagSet(headers[names.create]) && topicId === null;
}

/**
 * The stream is created empty, and `append` is called again. So producers and conditions work as always, and of racing appends none is
 * lost. The token needs `create` only if the stream is missing.
 */
export async function appendOrCreate<Result>(
  service: StreamService,
  { grant, headers }: Exchange,
  request: Omit<CreateRequest, "records">,
  append: () => Promise<Result>,
): Promise<Result> {
  try {
    return await append();
  } catch (error) {
    if (!isPicoError(error, "not_found") || headers["if-match"] !== undefined) throw error;
  }
  grant?.require("create", request.name);
  await service.create({ ...request, isClosed: false, records: [] }).catch((error: unknown) => {
    // Another request has created it, with other settings.
    if (!isPicoError(error, "conflict")) throw error;
  });
  return append();
}
