/** What the dashboard needs to know about a stream or topic beyond its configuration. Any node responds. */
import { Type as t } from "@sinclair/typebox";
import type { SegmentRange } from "../../../services/cluster/record-counter.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import { ErasureStatusSchema } from "../../../wire/schemas/erasure.ts";
import { Count, Nullable, Timestamp } from "../../../wire/schemas/parts.ts";
import { eitherOnStream, onStream } from "../access/permissions.ts";
import { invalid, NOT_FOUND } from "./framework/operation-spec.ts";
import { STREAM_NAME } from "./framework/parameters.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

const FAMILY = { listeners: ["pico"], parameters: { name: STREAM_NAME }, isInternal: true } as const;

const route = routeOf(FAMILY);

const Limit = t.String({ pattern: "^[0-9]{1,16}$" });

const RANGES_MAX = 100;
const RANGE = /^(\d{1,15}):(\d{1,16})-(\d{1,16})?$/;
const RANGE_FORM = "SEGMENT:FROM-TO or SEGMENT:FROM-, such as 0:100-200";

const IsExact = t.Boolean({ description: "If false, the counts are upper bounds, because not all records could be read to find the gaps" });

const count = route({
  method: "GET",
  path: "/_sys/count/{name}",
  permission: onStream("head"),
  summary: "Count records",
  description: "Leaves out the offsets whose records were erased, compacted away or aborted. It reads a limited amount to find them.",
  query: {
    range: {
      description: `Counts only these offsets: ${RANGE_FORM}. A plain stream is segment 0. It can be given ${RANGES_MAX} times.`,
      schema: t.Array(t.String()),
    },
  },
  responses: {
    200: {
      description: "The count",
      schema: t.Object({
        records: Count("The records that a read would return"),
        isExact: IsExact,
        mayHaveGaps: t.Boolean({ description: "False if every offset has a record" }),
      }),
      example: { records: 60, isExact: true, mayHaveGaps: true },
    },
    400: invalid(`parameter range must be ${RANGE_FORM}; it is x`),
    404: NOT_FOUND,
  },
  handle({ context, params, query }) {
    const { range: texts = [] } = query();
    if (texts.length > RANGES_MAX) throw invalidField("parameter", "range", `given at most ${RANGES_MAX} times`, `${texts.length} times`);
    return context.recordCounter.count(params.name, texts.map(parseRange));
  },
});

function parseRange(text: string): SegmentRange {
  const [, segmentId, from, to = Number.MAX_SAFE_INTEGER] = RANGE.exec(text) ?? [];
  if (segmentId === undefined) throw invalidField("parameter", "range", RANGE_FORM, text);
  return { segmentId: Number(segmentId), from: Number(from), to: Number(to) };
}

const retention = route({
  method: "GET",
  path: "/_sys/retention/{name}",
  permission: onStream("head"),
  summary: "Count what a retention would trim",
  description: "Changes nothing. A limit that is left out does not apply.",
  query: {
    ms: { description: "The limit by age.", schema: Limit },
    bytes: { description: "The limit by size.", schema: Limit },
  },
  responses: {
    200: {
      description: "The counts",
      schema: t.Object({ records: Count("The records that it has"), trimmedRecords: Count("Those outside the limits"), isExact: IsExact }),
      example: { records: 9, trimmedRecords: 4, isExact: true },
    },
    404: NOT_FOUND,
  },
  handle({ context, params, query }) {
    const { ms, bytes } = query();
    const toLimit = (text: string | undefined): number | null => (text === undefined ? null : Number(text));
    return context.retentionPreview.count(params.name, { ms: toLimit(ms), bytes: toLimit(bytes) });
  },
});

const size = route({
  method: "GET",
  path: "/_sys/size/{name}",
  permission: onStream("head"),
  summary: "Measure what a size limit applies to",
  description: "Counts keys, bodies and headers before compression. A topic's size is that of its largest partition or active segment.",
  responses: {
    200: {
      description: "The size",
      schema: t.Object({
        bytes: Count("It may be up to 3 % too low"),
        isComplete: t.Boolean({ description: "If false, it is too large to be measured, and has at least `bytes`" }),
      }),
      example: { bytes: 9000, isComplete: true },
    },
    404: NOT_FOUND,
  },
  handle: ({ context, params }) => context.retentionPreview.measureSize(params.name),
});

const erased = route({
  method: "GET",
  path: "/_sys/erased/{name}",
  permission: eitherOnStream("head", "view"),
  summary: "Find out whether records were erased",
  description: "Responds from this node's view, also for a name that does not exist.",
  responses: {
    200: {
      description: "The erasures",
      schema: t.Object({
        appliedId: Count("Increases whenever reads have stopped returning the records of a further erasure"),
        latest: Nullable(ErasureStatusSchema, "if there has been none, or the token may neither inspect nor delete the stream"),
      }),
      example: { appliedId: 0, latest: null },
    },
  },
  handle({ context, exchange: { grant }, params: { name } }) {
    const { appliedId, latest } = context.erasures.summaryInView(name);
    const maySeeStatus = grant?.allowsAny(["stream_inspect", "delete"], name) ?? true;
    return { appliedId, latest: maySeeStatus ? latest : null };
  },
});

const WrittenFiles = t.Object({
  tableLocation: Nullable(t.String({ description: "The directory of its table" }), "if it has never had one"),
  plainLocation: Nullable(t.String({ description: "The directory of its other files" }), "if it has none, and is not writing any"),
  sources: t.Array(t.String(), { description: "How the names of those other files begin, for each of its segments" }),
  removedSourcesSinceMs: Nullable(Timestamp("The time from which rows may be in files of other names"), "if no segment is removed"),
  nextWriteAtMs: Nullable(Timestamp("When the next file or snapshot is due"), "if no record waits, or its owner does not respond"),
});

const files = route({
  method: "GET",
  path: "/_sys/files/{name}",
  permission: onStream("head"),
  summary: "Describe the files of a stream",
  description: "Also covers the files of an export that has been turned off, or has changed its format.",
  responses: {
    200: {
      description: "The files",
      schema: WrittenFiles,
      example: { tableLocation: null, plainLocation: null, sources: [], removedSourcesSinceMs: null, nextWriteAtMs: null },
    },
    404: NOT_FOUND,
  },
  handle: ({ context, params }) => context.files.describeWritten(params.name),
});

export const PREVIEW_ROUTES: RouteFamily = { ...FAMILY, routes: [count, retention, size, erased, files] };
