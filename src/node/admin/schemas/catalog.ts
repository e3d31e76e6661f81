/** The response of `GET /admin/catalog`. */
import { Type as t } from "@sinclair/typebox";
import { FOLDER_COUNT_MAX } from "../../../services/streams/listing/catalog.ts";
import { Count, Nullable, OneOf, Timestamp } from "../../../wire/schemas/parts.ts";
import { U64 } from "./cluster.ts";

export const CATALOG_ITEMS_MAX = 100;

export const CatalogStream = t.Object({
  kind: OneOf(["stream", "partitioned", "elastic"], "A plain stream, or the kind of topic"),
  name: t.String({ description: "Name of the stream or topic" }),
  contentType: t.String({ description: "Content type of its records" }),
  partitions: Count("Partitions or active segments; 1 for a plain stream"),
  closed: t.Boolean({ description: "Whether it is closed for appends" }),
  ttlSeconds: Nullable(U64("Sliding TTL in seconds"), "without one"),
  expiresAtMs: Nullable(t.Integer({ description: "Fixed expiry time, in ms since 1970" }), "without one"),
  records: Nullable(
    Count("Durable records that are not trimmed or thinned; an estimate after a trim into a thinned part"),
    "if an owner or the object store did not respond in time",
  ),
  compacted: t.Optional(
    t.Literal(true, { description: "Present after a compaction, an erasure or an aborted transaction. `records` is then an upper bound" }),
  ),
  bytes: Nullable(
    Count("Stored size of those records, after compression and without payloads"),
    "if it was not found in time, or for a job's output that its queue holds",
  ),
  lastWriteAtMs: Nullable(
    Timestamp("Time of the last record"),
    "if it has had none, if `records` is null, or for a job's output that its queue holds",
  ),
});

const CatalogFolder = t.Object({
  kind: OneOf(["folder"], "Several names that share a path"),
  name: t.String({ description: "The shared path, which ends with a slash" }),
  count: Count(`Streams and topics in it at any depth, counted up to ${FOLDER_COUNT_MAX}`),
  hasOutputs: t.Optional(t.Literal(true, { description: "Present if `groupOutputs` has left a queue's outputs out of `count`" })),
});

export const CatalogResponse = t.Object(
  {
    items: t.Array(t.Union([CatalogStream, CatalogFolder]), { maxItems: CATALOG_ITEMS_MAX, description: "In byte order of their names" }),
    next: Nullable(t.String({ description: "The `cursor` that continues the list, even after a short or empty page" }), "at the end"),
    scanned: Count("Names that this request examined"),
    isLimited: t.Optional(t.Literal(true, { description: "Present if the token may not list every name with this prefix" })),
  },
  { $id: "Catalog" },
);
