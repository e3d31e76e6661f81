/** Browses and searches the streams and topics, with their record counts. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { queryOf } from "../../../api/http/server/exchange.ts";
import { STREAM_NAME_BYTES_MAX } from "../../../domain/limits.ts";
import { type CatalogPosition, SCANNED_NAMES_MAX } from "../../../services/streams/listing/catalog.ts";
import { exchangeOf, grantOf } from "../http/api-request.ts";
import { requires } from "../http/route-permissions.ts";
import { failure, unavailable } from "../openapi/error-responses.ts";
import { CATALOG_ITEMS_MAX, CatalogResponse } from "../schemas/catalog.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";

const CATALOG_EXAMPLE = {
  items: [
    { kind: "folder", name: "/chats/", count: 12 },
    {
      kind: "stream",
      name: "/orders",
      contentType: "application/json",
      partitions: 1,
      closed: false,
      ttlSeconds: null,
      expiresAtMs: null,
      records: 240,
      bytes: 31_200,
      lastWriteAtMs: 1_760_000_000_000,
    },
  ],
  next: null,
  scanned: 13,
} satisfies typeof CatalogResponse.static;

const NamePart = (description: string) =>
  t.Optional(t.String({ maxLength: STREAM_NAME_BYTES_MAX, description, error: `send at most ${STREAM_NAME_BYTES_MAX} characters` }));

const CatalogQuery = t.Object({
  prefix: NamePart("Lists only the names that begin with this text."),
  search: NamePart("Lists only the names that contain this text, in upper or lower case."),
  folders: t.Optional(
    t.String({
      pattern: "^(true|false)$",
      description: "`true` groups the names that have a slash after the prefix. A folder with a single name is listed as that name.",
      error: "send true or false",
    }),
  ),
  groupOutputs: t.Optional(
    t.String({
      pattern: "^(true|false)$",
      description:
        "`true` lists each `{source}/output/` below the prefix as a folder, and does not count the outputs that its queues hold. " +
        "A search then finds those only by a job's reference.",
      error: "send true or false",
    }),
  ),
  limit: t.Optional(
    t.String({
      pattern: `^([1-9][0-9]?|${CATALOG_ITEMS_MAX})$`,
      description: `Items per page, at most and by default ${CATALOG_ITEMS_MAX}.`,
      error: `send a number from 1 to ${CATALOG_ITEMS_MAX}`,
    }),
  ),
  cursor: t.Optional(
    t.String({
      pattern: "^[fn][A-Za-z0-9_-]{2,1400}$",
      description: "The `next` field of the previous response.",
      error: "send the next field of the previous response",
    }),
  ),
});

export function catalogRoutes(source: AdminService) {
  return new Elysia({ tags: ["Cluster"] }).get(
    "/admin/catalog",
    async ({ request, query }) => {
      const grant = grantOf(request);
      const prefix = query.prefix || "/";
      const page = await source.catalog({
        allowed: grant?.streamsAllowing("list") ?? [{ prefix: "" }],
        prefix,
        search: query.search ?? "",
        hasFolders: query.folders === "true",
        groupsOutputs: query.groupOutputs === "true",
        after: query.cursor === undefined ? null : decodeCursor(query.cursor),
        limit: Number(query.limit ?? CATALOG_ITEMS_MAX),
      });
      const isLimited = grant !== null && !grant.allowsUnder("list", prefix);
      return { ...page, next: page.next === null ? null : encodeCursor(page.next), ...(isLimited && { isLimited }) };
    },
    {
      ...requires("list"),
      query: CatalogQuery,
      // As in the Pico protocol, the first value of a repeated parameter counts. Elysia would take the last.
      transform(context) {
        context.query = queryOf(exchangeOf(context.request)).pick(Object.keys(CatalogQuery.properties));
      },
      response: {
        200: response(CatalogResponse, "A page", CATALOG_EXAMPLE),
        400: failure("A parameter is invalid", 'invalid parameter limit "0": send a number from 1 to 100'),
        503: unavailable("The metadata is not loaded yet, or the page begins with the outputs of a queue that cannot be reached"),
      },
      detail: {
        summary: "Browse and search streams",
        description:
          "Lists streams and topics with their record counts, sizes and last writes. It opens no stream and renews no TTL. " +
          `A request examines about ${SCANNED_NAMES_MAX} names at most, so a search may need several: repeat it until \`next\` is null.`,
      },
    },
  );
}

function encodeCursor({ path, isFolder }: CatalogPosition): string {
  return (isFolder ? "f" : "n") + Buffer.from(path).toString("base64url");
}

/** Any text is a valid position, so decoding cannot fail. */
function decodeCursor(cursor: string): CatalogPosition {
  return { path: Buffer.from(cursor.slice(1), "base64url").toString(), isFolder: cursor.startsWith("f") };
}
