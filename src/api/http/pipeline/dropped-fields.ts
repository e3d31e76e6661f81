/**
 * Finds the parameters and headers of a write that were meant to set something of its records, and would be ignored. Others stay
 * ignored: proxies add headers, and the senders of webhooks add parameters.
 */
import { PicoError } from "../../../lib/errors.ts";
import type { ListenerKind } from "../../../services/ownership/router.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import { CLUSTER_HEADER, NODES_HEADER } from "../../../wire/node-list.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { titleCase } from "../../../wire/schema-check.ts";
import { EVENT_TIME_FIELD_PARAMETER, KEY_FIELD_PARAMETER } from "../../../wire/split-parameters.ts";
import { type Exchange, queryOf } from "../server/exchange.ts";

interface Field {
  /** The header that sets it, or null if only a batch can. */
  readonly header: string | null;
  /** Its unmistakable names, in lower case and without separators. */
  readonly names: readonly string[];
  /** What else people call it. These count only after `Pico`, because the sender of a webhook may use them and cannot leave them out. */
  readonly aliases?: readonly string[];
}

/** Durable Streams cannot set these at all. */
const RECORD_FIELDS: readonly Field[] = [
  { header: PICO_HEADERS.key, names: ["key", "recordkey", "partitionkey"], aliases: ["keys", "messagekey", "routingkey"] },
  {
    header: PICO_HEADERS.eventTime,
    names: ["eventtime", "eventtimems"],
    aliases: ["eventtimestamp", "timestamp", "timestampms", "time", "createtime"],
  },
  { header: null, names: ["headers"], aliases: ["header"] },
];

const FIELDS: readonly Field[] = [
  ...RECORD_FIELDS,
  { header: PICO_HEADERS.delayMs, names: ["delayms"], aliases: ["delay"] },
  { header: PICO_HEADERS.messageId, names: ["messageid"], aliases: ["idempotencykey"] },
  { header: PICO_HEADERS.priority, names: ["priority"] },
  { header: PICO_HEADERS.matchSeq, names: ["matchseq", "expectedtail"] },
  { header: PICO_HEADERS.producerId, names: ["producerid"], aliases: ["producer"] },
  { header: PICO_HEADERS.producerEpoch, names: ["producerepoch"] },
  { header: PICO_HEADERS.producerSeq, names: ["producerseq"], aliases: ["producersequence"] },
  { header: PICO_HEADERS.payload, names: ["payload"] },
  { header: PICO_HEADERS.closed, names: ["closed"], aliases: ["close"] },
];

const FIELD_BY_NAME: ReadonlyMap<string, Field> = new Map(FIELDS.flatMap((field) => field.names.map((name) => [name, field] as const)));
const FIELD_BY_ANY_NAME: ReadonlyMap<string, Field> = new Map(
  FIELDS.flatMap((field) => [...field.names, ...(field.aliases ?? [])].map((name) => [name, field] as const)),
);
/** The parameters that name the fields of a JSON body, by what people call them, in lower case and without separators. */
const FIELD_PARAMETERS: ReadonlyMap<string, string> = new Map([
  ["keyfield", KEY_FIELD_PARAMETER],
  ["eventtimefield", EVENT_TIME_FIELD_PARAMETER],
  ["timefield", EVENT_TIME_FIELD_PARAMETER],
  ["timestampfield", EVENT_TIME_FIELD_PARAMETER],
]);
/** These are spared the search for a typo, which is too slow for every append. `Pico-Timestamp` belongs to responses. */
const KNOWN_HEADERS: ReadonlySet<string> = new Set(
  [...Object.values(PICO_HEADERS), NODES_HEADER, CLUSTER_HEADER].filter((name) => name !== PICO_HEADERS.timestamp),
);
/** A header that is addressed to this server, or has an unmistakable name. Its group is the name without the prefix. */
const OWN_HEADER = /^(?:(?:x[-_])?pico(?:mq)?[-_]?(.+)|(event[-_]?time))$/;
const RECORD_HEADER = /^headers?[-_]/;

/** Throws `bad_request`. A request that also has the right header is accepted. */
export function rejectDroppedFields(exchange: Exchange, listener: ListenerKind): void {
  const { headers } = exchange;
  const isDropped = (field: Field): boolean =>
    listener === "pico" ? field.header === null || headers[field.header] === undefined : RECORD_FIELDS.includes(field);
  for (const name in headers) {
    const field = headers[name] === "" ? undefined : fieldOfMisnamedHeader(name);
    if (field !== undefined && isDropped(field)) throw dropped(`header ${titleCase(name)}`, name, field, listener);
  }
  if (exchange.rawQuery === "") return;
  for (const name of queryOf(exchange).names()) {
    const letters = lettersOf(name);
    rejectDroppedParameter(name, FIELD_PARAMETERS.get(letters), listener);
    const field = letters.startsWith("pico") ? FIELD_BY_ANY_NAME.get(letters.slice("pico".length)) : FIELD_BY_NAME.get(letters);
    if (field !== undefined && isDropped(field)) throw dropped(`parameter ${quoteInput(name)}`, name, field, listener);
  }
}

/** `meant` is the parameter that `name` stands for, if any. Only the Pico listener has those. */
function rejectDroppedParameter(name: string, meant: string | undefined, listener: ListenerKind): void {
  if (meant === undefined || (name === meant && listener === "pico")) return;
  const remedy = listener === "pico" ? `call it ${meant}` : `send ${meant} to the Pico listener (--listen)`;
  const message = `parameter ${quoteInput(name)} would be ignored, so nothing was stored; ${remedy}, or leave it out`;
  throw new PicoError("bad_request", message, { what: name });
}

/** Returns the field that a header was meant to set, or undefined if its name is right or has nothing to do with this server. */
export function fieldOfMisnamedHeader(header: string): Field | undefined {
  const match = KNOWN_HEADERS.has(header) ? null : OWN_HEADER.exec(header);
  if (match === null) return undefined;
  const name = match[1] ?? match[2] ?? "";
  const letters = RECORD_HEADER.test(name) ? "header" : lettersOf(name);
  return FIELD_BY_ANY_NAME.get(letters) ?? [...FIELD_BY_ANY_NAME].find(([known]) => isOneTypoApart(letters, known))?.[1];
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
