/** Rejects protocol features that this server does not support, so that a client cannot assume that they took effect. */

import { PicoError } from "../../../lib/errors.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import type { QueryParameters } from "../../../wire/query.ts";
import type { HeaderRecord } from "../server/exchange.ts";

/** Headers of schema registry, Kafka and groups, and those of topics where they have no meaning. */
const UNSUPPORTED_HEADERS = /^pico-(schema|kafka|partition|segment|group|generation|member)/;
const TOPIC_HEADERS = /^pico-(partition|segment)/;
const UNSUPPORTED_PARAMETERS = ["partitions", "group", "member", "generation"] as const;

/** Values that match the server's only behaviour, and are therefore accepted. */
const HARMLESS: Readonly<Record<string, string>> = {
  "pico-partitions": "1",
  "pico-partition": "0",
  partitions: "1",
};

export function rejectUnsupportedPath(path: string): never {
  throw new PicoError("not_found", `${path} is reserved for a feature that this server does not support`, { what: "path" });
}

/** `allowed` names headers that the caller reads. */
export function rejectUnsupportedHeaders(headers: HeaderRecord, ...allowed: readonly string[]): void {
  for (const name in headers) {
    if (!name.startsWith("pico-") || !UNSUPPORTED_HEADERS.test(name)) continue;
    const value = headers[name];
    const isOff = name === PICO_HEADERS.schemaValidate && !isFlagSet(value);
    if (value === "" || isOff || value === HARMLESS[name] || allowed.includes(name)) continue;
    if (TOPIC_HEADERS.test(name)) {
      const remedy = "create a topic with PUT and Pico-Partitions or Pico-Segments, and choose one of its partitions with ?partition=N";
      throw new PicoError("bad_request", `header ${name} does not apply to this request; ${remedy}`, { what: name });
    }
    throw new PicoError("bad_request", `header ${name} requests a feature that this server does not support`, { what: name });
  }
}

/** Retention is a setting of the stream, so an append can give it only for a stream that it creates. */
export function rejectRetentionHeaders(headers: HeaderRecord): void {
  for (const name in headers) {
    if (!name.startsWith("pico-retention") || headers[name] === "" || isFlagSet(headers[PICO_HEADERS.create])) continue;
    throw new PicoError("bad_request", `header ${name} is not allowed on POST; set retention with PUT, or with PATCH /_streams/{name}`, {
      what: name,
    });
  }
}

export function rejectUnsupportedParameters(query: QueryParameters): void {
  for (const name of UNSUPPORTED_PARAMETERS) {
    const value = query.get(name);
    if (value === undefined || value === "" || value === HARMLESS[name]) continue;
    throw new PicoError("bad_request", `parameter ${name} requests a feature that this server does not support`, { what: name });
  }
}
