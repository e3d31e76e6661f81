/** Recognises the requests that version 0.1.0 would misread: it ignores unknown headers and parameters, and has no `/_streams`. */
import type { ListenerKind } from "../../../services/ownership/router.ts";
import { DURABLE_STREAMS_HEADERS, PICO_HEADERS } from "../../../wire/header-names.ts";
import { readShape } from "../../../wire/topic-headers.ts";
import { isConfigPath } from "../paths/config-path.ts";
import { isGroupsPath } from "../paths/groups-path.ts";
import { type Exchange, queryOf } from "../server/exchange.ts";

/** Names the feature for an error message. Returns null if the request uses none. */
export function newerFeatureOf(exchange: Exchange, listener: ListenerKind): string | null {
  const { method, rawPath, headers } = exchange;
  if (isConfigPath(rawPath)) return "partitions and retention";
  if (isGroupsPath(rawPath)) return "groups";
  if (method === "GET") {
    const parameter = ["since", "last"].find((name) => queryOf(exchange).get(name) !== undefined);
    return parameter === undefined ? null : `the parameter ${parameter}`;
  }
  if (method !== "PUT") return null;
  const names = listener === "pico" ? PICO_HEADERS : DURABLE_STREAMS_HEADERS;
  if (readShape(headers, names) !== null) return "topics";
  return headers[names.retentionMs] || headers[names.retentionBytes] ? "retention" : null;
}
