/**
 * Parameters and headers that a listener does not know, but whose intent is clear: mostly those of the other protocol.
 * Ignoring them would read from the wrong position or drop a guarantee, so they are rejected with the right spelling.
 * A request that also has the right spelling is accepted.
 */
import { PicoError } from "../../../lib/errors.ts";
import { DURABLE_STREAMS_HEADERS as DS, PICO_HEADERS as PICO, settingHeader } from "../../../wire/header-names.ts";
import type { QueryParameters } from "../../../wire/query.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { titleCase } from "../../../wire/schema-check.ts";
import { HEADER_SETTINGS } from "../../../wire/stream-settings.ts";
import type { HeaderRecord } from "../server/exchange.ts";

/** Maps a header that this listener would ignore to its equivalent here, or to null if only the other listener has the feature. */
type HeaderSpellings = ReadonlyMap<string, string | null>;

/** Matches a name in any letter case, with or without `_` and `-`. */
const POSITION_NAME = /^(?:(?:start|next|from)?[_-]?(?:seq|offset)|from|start|position|after|since|last[_-]?event[_-]?id)$/i;

const POSITION_PLACES = { seq: "on the Pico listener", offset: "on the Durable Streams listener", position: "for a whole topic" } as const;

const SHARED_HEADERS = ["ttl", "expiresAt", "files", "segments", "closed", "create", "producerId", "producerEpoch", "producerSeq"] as const;

export const IGNORED_BY_PICO: HeaderSpellings = new Map<string, string | null>([
  ...SHARED_HEADERS.map((key) => [DS[key], PICO[key]] as const),
  ...HEADER_SETTINGS.map((setting) => [settingHeader(DS, setting), settingHeader(PICO, setting)] as const),
  [DS.partitions, PICO.partitions],
  [DS.expectedOffset, PICO.matchSeq],
  [DS.forkedFrom, null],
  [DS.seq, null],
]);

export const IGNORED_BY_DURABLE_STREAMS: HeaderSpellings = new Map<string, string | null>([
  ...SHARED_HEADERS.map((key) => [PICO[key], DS[key]] as const),
  ...HEADER_SETTINGS.map((setting) => [settingHeader(PICO, setting), settingHeader(DS, setting)] as const),
  [PICO.partitions, DS.partitions],
  [PICO.matchSeq, DS.expectedOffset],
  [PICO.key, null],
  [PICO.eventTime, null],
  [PICO.payload, null],
  [PICO.delayMs, null],
  [PICO.messageId, null],
  [PICO.trimSeq, null],
]);

/** Throws `bad_request` if the query gives its position under another name than `right`, `since` or `last`. */
export function rejectMisspelledPosition(query: QueryParameters, right: "seq" | "offset" | "position"): void {
  if ([right, "since", "last", ...(right === "position" ? ["seq"] : [])].some((name) => query.get(name) !== undefined)) return;
  for (const name of query.names()) {
    if (!POSITION_NAME.test(name)) continue;
    const given = `${name}=${query.get(name)}`;
    throw new PicoError(
      "bad_request",
      `unknown parameter ${quoteInput(given)}: ${POSITION_PLACES[right]} the position is called ${right}`,
      {
        what: name,
      },
    );
  }
}

/** Throws `bad_request` for a header of the other protocol. */
export function rejectMisspelledHeaders(headers: HeaderRecord, spellings: HeaderSpellings): void {
  for (const wrong in headers) {
    const right = spellings.get(wrong);
    if (right === undefined || !headers[wrong] || (right !== null && headers[right] !== undefined)) continue;
    // One partition is what a plain stream has anyway.
    if (wrong.endsWith("-partitions") && headers[wrong] === "1") continue;
    const otherListener = wrong.startsWith("pico-") ? "Pico listener (--listen)" : "Durable Streams listener (--ds-listen)";
    const remedy = right === null ? "send the request there" : `send the request there, or use ${titleCase(right)}`;
    throw new PicoError("bad_request", `header ${titleCase(wrong)} belongs to the ${otherListener}; ${remedy}`, { what: wrong });
  }
}
