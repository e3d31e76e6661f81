/** What the dashboard needs to know about a stream or topic beyond its configuration. Any node responds. */
import { Type as t } from "@sinclair/typebox";
import { Count, Nullable, Timestamp } from "../../../wire/schemas/parts.ts";
import { onStream } from "../access/permissions.ts";
import { NOT_FOUND } from "./framework/operation-spec.ts";
import { STREAM_NAME } from "./framework/parameters.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

const FAMILY = { listeners: ["pico"], parameters: { name: STREAM_NAME }, isInternal: true } as const;

const route = routeOf(FAMILY);

const Limit = t.String({ pattern: "^[0-9]{1,16}$" });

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
      schema: t.Object({ records: Count("The offsets that are not trimmed"), trimmedRecords: Count("Those outside the limits") }),
      example: { records: 9, trimmedRecords: 4 },
    },
    404: NOT_FOUND,
  },
  handle({ context, params, query }) {
    const { ms, bytes } = query();
    const toLimit = (text: string | undefined): number | null => (text === undefined ? null : Number(text));
    return context.retentionPreview.count(params.name, { ms: toLimit(ms), bytes: toLimit(bytes) });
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

export const PREVIEW_ROUTES: RouteFamily = { ...FAMILY, routes: [retention, files] };
