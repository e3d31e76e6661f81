/** What the `pico subscription` commands share: their operand, and the requests under `/_sys/subscriptions`. */
import { isStreamError } from "../../client/core/errors/stream-error.ts";
import { queryOf } from "../../client/core/stream/stream-path.ts";
import { readDocument } from "../../client/group/documents.ts";
import { type HttpRequest, Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import type { JsonObject } from "../../lib/encoding/json-value.ts";
import { readClientSettings, toClientOptions } from "../connection/client-flags.ts";
import type { CommandCall, OperandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { invalidFlagValue } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";

export const SUBSCRIPTIONS_ROUTE = "/_sys/subscriptions";
export const ID_OPERAND: OperandDefinition = { name: "ID", help: "id of the subscription, such as indexer" };
export const ROOT_FLAG = defineCallFlag("--root", "PATH", "the path before /__ds, to which the subscription's paths are relative", "/");

export interface Reply {
  readonly status: number;
  /** Empty for a response without a body. */
  readonly document: JsonObject;
}

interface LinkPageQuery {
  readonly limit?: number;
  readonly cursor?: string | undefined;
}

/** Returns the path and query of the subscription that the command line names. Throws `settings`. */
export function readSubscriptionPath({ operands: [id = ""], values }: CommandCall, page: LinkPageQuery = {}): string {
  // A URL cannot have "." or ".." as a path segment.
  if (/^\.{0,2}$|[\p{Cc}\p{Cs}]/u.test(id)) throw invalidFlagValue({ text: id, origin: "ID" }, "is not valid; use a name such as indexer");
  const root = (values.text("--root")?.text ?? "").replace(/^\/?/, "/").replace(/\/$/, "");
  return `${SUBSCRIPTIONS_ROUTE}/${encodeURIComponent(id)}${queryOf({ root: root || undefined, ...page })}`;
}

/** Returns a function that sends a request. Throws `unsupported` over Durable Streams. */
export async function connect({
  values,
  self,
}: CommandCall): Promise<(method: HttpRequest["method"], path: string, body?: object) => Promise<Reply>> {
  const settings = await readClientSettings(values, self);
  if (settings.protocol === "ds") throw unsupported("pico subscription calls the Pico listener; use --protocol pico");
  const transport = new Transport(toClientOptions(settings), picoError);
  return async (method, path, document) => {
    const content =
      document === undefined ? {} : { headers: { "content-type": "application/json" }, body: utf8Encoder.encode(JSON.stringify(document)) };
    const { status, body } = await transport.request({ method, path, ...content, isRepeatable: true });
    return { status, document: status === 204 ? {} : readDocument(body) };
  };
}

/** Resolves with null if the subscription does not exist. */
export function unlessMissing(request: Promise<Reply>): Promise<Reply | null> {
  return request.catch((error: unknown) => (isStreamError(error, "not_found") ? null : Promise.reject(error)));
}
