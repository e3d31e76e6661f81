/**
 * How to recognize each deliberate difference from the reference server. The reasons are in
 * `docs/reference/durable-streams-differences.md`, under the same names; `run.ts` checks that the two lists agree.
 * The first entry that matches counts.
 */
import { mimeOf } from "../../../../src/lib/encoding/mime.ts";
import type { Difference, StreamFacts } from "./session.ts";
import type { Quirk, Step } from "./steps.ts";

export interface KnownDifference {
  readonly name: string;
  matches(difference: Difference): boolean;
  /** The servers may hold different data afterwards, so the rest of the sequence would say nothing. */
  readonly diverges?: true;
}

export const KNOWN_DIFFERENCES: readonly KnownDifference[] = [
  // More headers than the reference sends.
  {
    name: "lifetime-on-create",
    matches: (d) => d.step.method === "PUT" && isExtra(d, "stream-ttl", "stream-expires-at"),
  },
  {
    name: "position-on-304",
    matches: (d) => d.ours.status === "304" && isExtra(d, "stream-next-offset", "stream-up-to-date", "stream-closed"),
  },
  {
    name: "offset-on-duplicate",
    matches: (d) => isProducer(d) && d.ours.status === "204" && isExtra(d, "stream-next-offset"),
  },
  {
    name: "sequence-on-refusal",
    matches: (d) =>
      isProducer(d) &&
      (d.ours.status === "400" || d.ours["stream-closed"] === "true") &&
      isExtra(d, "producer-expected-seq", "producer-received-seq"),
  },
  {
    name: "closed-live-read",
    matches: (d) =>
      d.step.query.includes("live=") && d.ours["stream-closed"] === "true" && isExtra(d, "stream-cursor", "stream-up-to-date"),
  },

  // Other data.
  {
    name: "json-suffix",
    matches: (d) =>
      /\+json/i.test((d.stream ?? d.source)?.contentType ?? d.step.headers["content-type"] ?? "") &&
      (d.field === "body" || d.field === "events" || d.field === "position" || isSubOffset(d) || (hasStatuses(d, "400") && hasBadJson(d))),
    diverges: true,
  },
  {
    name: "json-bytes",
    matches: (d) => d.field === "body" && isJsonStream(d) && isSameJson(d.ours.body, d.reference.body),
  },
  {
    name: "state-offsets",
    matches: (d) =>
      isJsonStream(d) && isData(d) && isSameJson(d.ours[d.field], d.reference[d.field]?.replaceAll(/,"offset":"\d+_\d+"/g, "")),
  },
  {
    name: "json-type-case",
    matches: (d) =>
      d.stream?.contentType.startsWith("APPLICATION/JSON") === true &&
      (d.field === "events" || (d.field === "body" && d.ours.body === "[]" && d.reference.body === "")),
  },
  {
    name: "sse-first-character",
    matches: (d) => hasSameEvents(d, /[ \uFEFF]/g) && (d.ours.events?.length ?? 0) > (d.reference.events?.length ?? 0),
  },
  {
    name: "sse-split-text",
    matches: (d) =>
      (hasSameEvents(d, /[^!-~]/g) && /\uFFFD|(line|x)\n\n/.test(d.reference.events ?? "")) ||
      (isExtra(d, "stream-sse-data-encoding") && d.reference.events?.startsWith("\uFFFD") === true) ||
      (d.field === "position" && d.step.query.includes("live=sse") && d.ours["stream-next-offset"]?.includes("_") === true),
  },
  {
    name: "instant-spelling",
    matches: (d) => d.field === "stream-expires-at" && Date.parse(d.ours[d.field] ?? "") === Date.parse(d.reference[d.field] ?? ""),
  },
  {
    name: "malformed-type",
    matches: (d) => d.step.method === "PUT" && d.step.quirk === "malformed type" && (d.field === "content-type" || d.field === "status"),
    diverges: true,
  },

  // Requests that only we refuse.
  {
    name: "json-encoding",
    matches: (d) => d.step.quirk === "invalid UTF-8" && isJsonBody(d) && hasStatuses(d, "400"),
  },
  {
    name: "strict-syntax",
    matches: (d) =>
      hasQuirk(d, "date without a time", "offset without a source", "padded producer numbers", "unknown live mode") &&
      hasStatuses(d, "400"),
  },
  {
    name: "offset-past-tail",
    matches: (d) => d.step.quirk === "read past the tail" && hasStatuses(d, "400", "200"),
  },
  {
    name: "preconditions",
    matches: (d) => d.step.quirk === "precondition" && hasStatuses(d, "412"),
  },
  {
    name: "stream-seq-on-close",
    matches: (d) =>
      isCloseOnly(d) && "stream-seq" in d.step.headers && hasStatuses(d, "409", "204") && d.ours["stream-closed"] === undefined,
  },
  {
    name: "close-after-delete",
    matches: (d) => isCloseOnly(d) && isProducer(d) && hasStatuses(d, "410"),
  },
  {
    name: "fork-offset-omitted",
    matches: (d) =>
      isRepeatedFork(d) &&
      hasStatuses(d, "409", "200") &&
      !("stream-fork-offset" in d.step.headers) &&
      d.stream?.creation.headers["stream-fork-offset"] !== undefined,
  },

  // Requests that only we accept.
  {
    name: "closed-case",
    matches: (d) => d.step.quirk === "upper-case closed" && (d.field === "status" || isExtra(d, "stream-closed")),
    diverges: true,
  },
  {
    name: "numeric-offsets",
    matches: (d) => d.step.quirk === "numeric offset" && hasStatuses(d, "200", "400"),
  },
  {
    name: "tag-lists",
    matches: (d) => d.step.quirk === "tag list" && hasStatuses(d, "304", "200"),
  },
  {
    name: "repeated-create",
    matches: (d) => hasStatuses(d, "200", "409") && (inheritsSettings(d) || isRespelledInstant(d)),
  },
  {
    name: "json-sub-offset",
    matches: (d) => isSubOffset(d) && hasStatuses(d, "201", "400") && /json/i.test(d.ours["content-type"] ?? ""),
  },
  {
    name: "producer-on-closed",
    matches: (d) =>
      isProducer(d) && d.reference["stream-closed"] === "true" && (hasStatuses(d, "204", "409") || hasStatuses(d, "403", "409")),
  },
  {
    name: "duplicate-close",
    matches: (d) =>
      isProducer(d) && isCloseOnly(d) && d.field === "stream-closed" && d.ours.status === "204" && d.ours[d.field] === undefined,
  },
  {
    name: "empty-long-poll",
    matches: (d) =>
      d.step.query.includes("offset=-1&live=long-poll") && hasStatuses(d, "204", "200") && ["", "[]"].includes(d.reference.body ?? "?"),
  },

  // Requests with two faults.
  {
    name: "syntax-first",
    matches: (d) =>
      hasStatuses(d, "400") && (hasBadJson(d) || (hasQuirk(d, "malformed read", "sub-offset alone") && Number(d.reference.status) > 400)),
  },
  {
    name: "producer-first",
    matches: (d) =>
      isProducer(d) &&
      hasOtherType(d.step, d.stream) &&
      d.reference.status === "409" &&
      (hasStatuses(d, "204") ||
        hasStatuses(d, "403") ||
        hasStatuses(d, "400") ||
        isExtra(d, "producer-expected-seq", "producer-received-seq")),
  },
  {
    name: "fork-fault-order",
    matches: (d) =>
      (hasStatuses(d, "400", "409") && hasOtherType(d.step, d.source) && (isSubOffset(d) || hasQuirk(d, "fork past the tail"))) ||
      (hasStatuses(d, "404", "400") && d.step.method === "PUT" && d.step.body !== "" && !("content-type" in d.step.headers)),
  },
];

function hasOtherType({ headers }: Step, stream: StreamFacts | undefined): boolean {
  const requested = headers["content-type"];
  return requested !== undefined && stream !== undefined && mimeOf(requested) !== mimeOf(stream.contentType);
}

function isExtra({ field, reference }: Difference, ...fields: readonly string[]): boolean {
  return fields.includes(field) && reference[field] === undefined;
}

/** Without `referenceStatus`, whatever the reference answers. */
function hasStatuses({ field, ours, reference }: Difference, ourStatus: string, referenceStatus?: string): boolean {
  return field === "status" && ours.status === ourStatus && (referenceStatus ?? reference.status) === reference.status;
}

function hasQuirk({ step }: Difference, ...quirks: readonly Quirk[]): boolean {
  return step.quirk !== null && quirks.includes(step.quirk);
}

function isData({ field }: Difference): boolean {
  return field === "body" || field === "events";
}

function isProducer({ step }: Difference): boolean {
  return step.method === "POST" && "producer-id" in step.headers;
}

function isCloseOnly({ step }: Difference): boolean {
  return step.method === "POST" && step.body === "" && step.headers["stream-closed"] === "true";
}

function isSubOffset({ step, field }: Difference): boolean {
  return field === "status" && Number(step.headers["stream-fork-sub-offset"]) > 0;
}

function isRepeatedFork({ step, stream }: Difference): boolean {
  const source = step.headers["stream-forked-from"];
  return source !== undefined && source === stream?.creation.headers["stream-forked-from"];
}

/** A repeated fork that leaves its type or its lifetime to the source. */
function inheritsSettings(difference: Difference): boolean {
  const { headers } = difference.step;
  const inheritsLifetime = !headers["stream-ttl"] && !headers["stream-expires-at"];
  const hasLifetime = difference.ours["stream-ttl"] !== undefined || difference.ours["stream-expires-at"] !== undefined;
  return isRepeatedFork(difference) && (!("content-type" in headers) || (inheritsLifetime && hasLifetime));
}

function isRespelledInstant({ step, stream }: Difference): boolean {
  const [requested, created] = [step.headers["stream-expires-at"], stream?.creation.headers["stream-expires-at"]];
  if (requested === created) return false;
  return requested && created ? Date.parse(requested) === Date.parse(created) : !requested && !created;
}

function isJsonStream({ stream }: Difference): boolean {
  return /^application\/json/i.test(stream?.contentType ?? "");
}

function isJsonBody({ step, stream, source }: Difference): boolean {
  return /[/+]json/i.test(step.headers["content-type"] ?? (stream ?? source)?.contentType ?? "");
}

/** Invalid JSON, or an empty array in an append. */
function hasBadJson(difference: Difference): boolean {
  const { method, body } = difference.step;
  // Decoding drops a byte order mark, which is allowed.
  const text = new TextDecoder().decode(Buffer.from(body, "latin1"));
  return body !== "" && isJsonBody(difference) && (!isSameJson(text, text) || (method === "POST" && isSameJson(text, "[]")));
}

function hasSameEvents({ field, ours, reference }: Difference, ignored: RegExp): boolean {
  return field === "events" && ours.events?.replaceAll(ignored, "") === reference.events?.replaceAll(ignored, "");
}

function isSameJson(left: string | undefined, right: string | undefined): boolean {
  try {
    return JSON.stringify(JSON.parse(left ?? "")) === JSON.stringify(JSON.parse(right ?? ""));
  } catch {
    return false;
  }
}
