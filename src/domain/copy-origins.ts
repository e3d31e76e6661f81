/**
 * Tells which jobs a record is a copy of, so that an erasure of a source finds what queues have made of its records. Pure.
 *
 * A dead letter, a private job or a finished job with a key has the header `pico-origins`. It lists where the job was sent. If that job was
 * itself a copy, because its queue reads dead letters or finished jobs, the earlier origins come first. So the test for a copy needs no
 * other record, and gives the same result in a data object, a table and a queue.
 *
 * The header is a stored format: `TAG-SEGMENT-OFFSET-TIMESTAMP` for each origin, separated by spaces. It begins with `?` if there may be
 * earlier origins. Release 0.11.0 wrote no such header, and its copies name only their last origin, in other headers or in the body.
 */
import { utf8Encoder } from "../lib/bytes.ts";
import { ORIGINS_HEADER } from "./origins-header.ts";

/** A list has one origin for each source that the job has passed, so only a forged one is longer. */
const ORIGINS_MAX = 32;
const INCOMPLETE_MARK = "?";
const ORIGIN_PATTERN = /^([0-9a-z]{1,13})-(\d{1,15})-(\d{1,15})-(\d{1,15})$/;
const FINISHED_OPENING = utf8Encoder.encode('{"queue":"');
/** The queue's name is a valid JSON string, and has no control characters. */
const FINISHED_PATTERN = /^\{"queue":("(?:[^"\\\p{Cc}]|\\["\\])*"),"ref":"[0-9a-z]{1,7}-(\d{1,15})-(\d{1,15})-(\d{1,15})","outcome":"/u;
/** Covers the longest name of a queue, and a reference. */
const FINISHED_OPENING_BYTES_MAX = 4096;

export interface CopyRecord {
  readonly headers: readonly { readonly name: string; readonly value: Uint8Array | null }[];
  readonly body: Uint8Array | null;
}

export interface CopyOrigin {
  /** From `sourceTagOf` or `queueTagOf`. */
  readonly tag: string;
  readonly segmentId: number;
  readonly offset: number;
  readonly timestampMs: number;
}

export interface CopyOrigins {
  /** Oldest first. Empty if the record is no copy. */
  readonly origins: readonly CopyOrigin[];
  /** False if the first origin may itself have been a copy. */
  readonly isComplete: boolean;
}

/** The part of a stream or topic that an erasure covers. */
export interface CopiedSource {
  /** The source's own tag, and those of its queues. */
  readonly tags: readonly string[];
  /** A job is covered if it lies below `endOffset`, or was sent before `coveredBeforeMs`, as to an earlier stream of the same name. */
  readonly ends: readonly { readonly segmentId: number; readonly endOffset: number; readonly coveredBeforeMs: number }[];
}

/** Selects the copies of the records that one request erases. The caller compares the keys. */
export interface CopiedSources {
  readonly requestedAtMs: number;
  readonly sources: readonly CopiedSource[];
  /** The tags of the streams that get only copies from `sources`. An incomplete list that begins there before the request is covered. */
  readonly laterTags: readonly string[];
}

export const NO_ORIGINS: CopyOrigins = { origins: [], isComplete: true };
export const UNKNOWN_ORIGINS: CopyOrigins = { origins: [], isComplete: false };

/** A hash, because a stream of copies may have readers that are not meant to see the name. */
export function sourceTagOf(source: string): string {
  return Bun.hash.xxHash64(source).toString(36);
}

/** Stands for the source in a finished job that names only its queue. `queue` is the stored name. */
export function queueTagOf(queue: string): string {
  return sourceTagOf(`queue ${queue}`);
}

export function originsOf(record: CopyRecord): CopyOrigins {
  const text = headerTextOf(record, ORIGINS_HEADER);
  const ofLetter = originOfLetter(record);
  if (text === null) {
    const origin = ofLetter ?? originOfFinishedJob(record);
    return origin === null ? NO_ORIGINS : { origins: [origin], isComplete: false };
  }
  const listed = parseOrigins(text);
  if (ofLetter === null || listed.origins.some((origin) => Bun.deepEquals(origin, ofLetter))) return listed;
  // During an upgrade, a queue on a node of release 0.11.0 passes its job's header on to the dead letter unchanged.
  return { ...listed, origins: [...listed.origins, ofLetter] };
}

/** Returns the stored name of the queue, or null if the record is not that of a finished job. */
export function queueOfFinishedJob(record: CopyRecord): string | null {
  const quotedQueue = matchFinishedJob(record)?.[1];
  return quotedQueue === undefined ? null : JSON.parse(quotedQueue);
}

/** Returns the header's value for a copy of the job that was sent as `sent` at `origin`. */
export function formatOrigins(sent: CopyRecord, origin: CopyOrigin): string {
  const own = formatOrigin(origin);
  const { origins, isComplete } = originsOf(sent);
  if (origins.length === 0) return own;
  // An erasure that covers a later origin in a source also covers the first one there.
  const firstOrigins = origins.filter(({ tag }, at) => origins.findIndex((other) => other.tag === tag) === at);
  const earlier = firstOrigins.map(formatOrigin).filter((text) => text !== own);
  return [...(isComplete ? [] : [INCOMPLETE_MARK]), ...earlier.slice(0, ORIGINS_MAX - 1), own].join(" ");
}

/** Returns a test for whether a job that was sent at an origin lies in the covered part of its source. */
export function originMatcher({ requestedAtMs, sources }: CopiedSources): (origin: CopyOrigin) => boolean {
  const endsByTag = new Map(sources.flatMap(({ tags, ends }) => tags.map((tag) => [tag, ends] as const)));
  return ({ tag, segmentId, offset, timestampMs }) => {
    const ends = endsByTag.get(tag);
    if (ends === undefined) return false;
    const end = ends.find((each) => each.segmentId === segmentId);
    // The segment was removed before the request, or added after it, or is that of private jobs, which have no position in the source.
    if (end === undefined) return timestampMs <= requestedAtMs;
    return offset < end.endOffset || timestampMs < end.coveredBeforeMs;
  };
}

/** Returns a test for whether a record is a copy of a covered job, through any number of queues. */
export function copyMatcher(copied: CopiedSources): (record: CopyRecord) => boolean {
  const areCovered = originsMatcher(copied);
  return (record) => areCovered(originsOf(record));
}

/** The same for a record of which only the origins are left. */
export function originsMatcher(copied: CopiedSources): (origins: CopyOrigins) => boolean {
  const isCovered = originMatcher(copied);
  return ({ origins, isComplete }) => {
    if (origins.some(isCovered)) return true;
    const [first] = origins;
    return !isComplete && first !== undefined && copied.laterTags.includes(first.tag) && first.timestampMs <= copied.requestedAtMs;
  };
}

/** The inverse of `parseOrigins`. */
export function originsToText({ origins, isComplete }: CopyOrigins): string {
  return [...(isComplete ? [] : [INCOMPLETE_MARK]), ...origins.map(formatOrigin)].join(" ");
}

function formatOrigin({ tag, segmentId, offset, timestampMs }: CopyOrigin): string {
  return `${tag}-${segmentId}-${offset}-${timestampMs}`;
}

/** Any sender can set the header, so this leaves out what it cannot parse. */
export function parseOrigins(text: string): CopyOrigins {
  const parts = text.split(" ", ORIGINS_MAX + 1);
  const origins = parts.flatMap((part) => {
    const [, tag, segmentId, offset, timestampMs] = ORIGIN_PATTERN.exec(part) ?? [];
    return tag === undefined ? [] : [{ tag, segmentId: Number(segmentId), offset: Number(offset), timestampMs: Number(timestampMs) }];
  });
  return { origins, isComplete: parts[0] !== INCOMPLETE_MARK };
}

function originOfLetter(record: CopyRecord): CopyOrigin | null {
  // A job that was sent with the headers of a dead letter lacks this one.
  if (headerTextOf(record, "pico-dead-queue-id") === null) return null;
  const numberOf = (name: string): number => {
    const text = headerTextOf(record, name) ?? "";
    return /^\d{1,15}$/.test(text) ? Number(text) : 0;
  };
  return {
    tag: sourceTagOf(headerTextOf(record, "pico-dead-source") ?? ""),
    segmentId: numberOf("pico-dead-segment"),
    offset: numberOf("pico-dead-seq"),
    timestampMs: numberOf("pico-dead-timestamp"),
  };
}

function originOfFinishedJob(record: CopyRecord): CopyOrigin | null {
  const [, quotedQueue, segmentId, offset, timestampMs] = matchFinishedJob(record) ?? [];
  if (quotedQueue === undefined) return null;
  const tag = queueTagOf(JSON.parse(quotedQueue));
  return { tag, segmentId: Number(segmentId), offset: Number(offset), timestampMs: Number(timestampMs) };
}

function matchFinishedJob({ body }: CopyRecord): RegExpExecArray | null {
  if (body === null || !FINISHED_OPENING.every((byte, at) => body[at] === byte)) return null;
  return FINISHED_PATTERN.exec(textOf(body.subarray(0, FINISHED_OPENING_BYTES_MAX)));
}

function headerTextOf({ headers }: CopyRecord, name: string): string | null {
  const value = headers.findLast((header) => header.name === name)?.value ?? null;
  return value === null ? null : textOf(value);
}

/** Does not throw for bytes that are not UTF-8. */
function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString();
}
