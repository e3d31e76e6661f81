/**
 * Finds the parameters and headers of a write that were meant to set something of its records, and would be ignored. Others stay
 * ignored: proxies add headers, and the senders of webhooks add parameters.
 */
import { PicoError } from "../../../lib/errors.ts";
import type { ListenerKind } from "../../../services/ownership/router.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { titleCase } from "../../../wire/schema-check.ts";
import { type Exchange, queryOf } from "../server/exchange.ts";

interface Field {
  /** The header that sets it, or null if only a batch can. */
  readonly header: string | null;
  /** Its name and what people call it, in lower case and without separators. */
  readonly names: readonly string[];
}

/** Durable Streams cannot set these at all. */
const RECORD_FIELDS: readonly Field[] = [
  { header: PICO_HEADERS.key, names: ["key", "keys", "recordkey", "messagekey", "partitionkey", "routingkey"] },
  {
    header: PICO_HEADERS.eventTime,
    names: ["eventtime", "eventtimems", "eventtimestamp", "timestamp", "timestampms", "time", "createtime"],
  },
  { header: null, names: ["headers", "header"] },
];

const FIELDS: readonly Field[] = [
  ...RECORD_FIELDS,
  { header: PICO_HEADERS.delayMs, names: ["delayms", "delay"] },
  { header: PICO_HEADERS.messageId, names: ["messageid", "idempotencykey"] },
  { header: PICO_HEADERS.priority, names: ["priority"] },
  { header: PICO_HEADERS.matchSeq, names: ["matchseq", "expectedtail"] },
  { header: PICO_HEADERS.producerId, names: ["producerid", "producer"] },
  { header: PICO_HEADERS.producerEpoch, names: ["producerepoch"] },
  { header: PICO_HEADERS.producerSeq, names: ["producerseq", "producersequence"] },
  { header: PICO_HEADERS.payload, names: ["payload"] },
  { header: PICO_HEADERS.closed, names: ["closed", "close"] },
];

const FIELD_BY_NAME: ReadonlyMap<string, Field> = new Map(FIELDS.flatMap((field) => field.names.map((name) => [name, field] as const)));
/** `Pico-Timestamp` belongs to responses. */
const KNOWN_HEADERS: ReadonlySet<string> = new Set(Object.values(PICO_HEADERS).filter((name) => name !== PICO_HEADERS.timestamp));
/** A header that is addressed to this server, or has an unmistakable name. Its group is the name without the prefix. */
const OWN_HEADER = /^(?:(?:x[-_])?pico(?:mq)?[-_]?(.+)|(?:x[-_])?(event[-_]?time))$/;
const RECORD_HEADER = /^headers?[-_]/;

/** Throws `bad_request`. A request that also has the right header is accepted. */
export function rejectDroppedFields(exchange: Exchange, listener: ListenerKind): void {
  const { headers } = exchange;
  const isDropped = (field: Field): boolean =>
    listener === "pico" ? field.header === null || headers[field.header] === undefined : RECORD_FIELDS.includes(field);
  for (const name in headers) {
    const match = KNOWN_HEADERS.has(name) ? null : OWN_HEADER.exec(name);
    const field = match === null || headers[name] === "" ? undefined : fieldOfHeader(match[1] ?? match[2] ?? "");
    if (field !== undefined && isDropped(field)) throw dropped(`header ${titleCase(name)}`, name, field, listener);
  }
  if (exchange.rawQuery === "") return;
  for (const name of queryOf(exchange).names()) {
    const field = FIELD_BY_NAME.get(lettersOf(name).replace(/^pico/, ""));
    if (field !== undefined && isDropped(field)) throw dropped(`parameter ${quoteInput(name)}`, name, field, listener);
  }
}

function fieldOfHeader(name: string): Field | undefined {
  const letters = RECORD_HEADER.test(name) ? "header" : lettersOf(name);
  return FIELD_BY_NAME.get(letters) ?? FIELDS.find(({ names }) => names.some((known) => isOneTypoApart(letters, known)));
}

function lettersOf(name: string): string {
  return name.toLowerCase().replace(/[-_]/g, "");
}

/** Whether one letter is missing, added, wrong or swapped with its neighbour. */
function isOneTypoApart(given: string, known: string): boolean {
  let at = 0;
  while (at < given.length && given[at] === known[at]) at++;
  const givenRest = given.slice(at);
  const knownRest = known.slice(at);
  const swapped = givenRest.charAt(1) + givenRest.charAt(0) + givenRest.slice(2);
  return [givenRest.slice(1), swapped].includes(knownRest) || [givenRest, givenRest.slice(1)].includes(knownRest.slice(1));
}

function dropped(subject: string, what: string, { header }: Field, listener: ListenerKind): PicoError {
  const remedy = header === null ? 'send a JSON batch whose records have "headers"' : `send the header ${titleCase(header)}`;
  const place = listener === "pico" ? "" : " to the Pico listener (--listen)";
  return new PicoError("bad_request", `${subject} would be ignored, so nothing was stored; ${remedy}${place}, or leave it out`, { what });
}
