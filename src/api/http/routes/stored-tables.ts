/** `GET /_sys/tables/{name}` lists the tables that a name has had, and `DELETE` drops one of them. */
import { Type as t } from "@sinclair/typebox";
import { type DropResult, type StoredTable, TABLE_ID_MAX, TABLE_STATES } from "../../../wire/tables.ts";
import { onStream } from "../access/permissions.ts";
import { failure, invalid, NOT_FOUND } from "./framework/operation-spec.ts";
import { STREAM_NAME } from "./framework/parameters.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

const FAMILY = { listeners: ["pico"], parameters: { name: STREAM_NAME } } as const;
const route = routeOf(FAMILY);

const LOCATION = "s3://lake/files/_iceberg/shop.clicks/5f0c2a9e-7";

const StoredTables = t.Object(
  {
    tables: t.Array(
      t.Object({
        id: t.Integer(),
        state: t.Union(
          TABLE_STATES.map((state) => t.Literal(state)),
          { description: "A `former` table has outlived its stream, and a `dropped` one still has files" },
        ),
        location: t.String(),
        rowCount: t.Union([t.Integer(), t.Null()], { description: "Null if the table cannot be read" }),
      }),
    ),
    isNameInUse: t.Boolean({ description: "Whether a stream or topic has the name now" }),
  },
  { $id: "StoredTables" },
);

const DroppedTable = t.Object(
  {
    location: t.String(),
    files: t.Union([t.Literal("deleted"), t.Literal("deleting"), t.Literal("held")], {
      description: "Unless they are `deleted`, the server goes on by itself. `held` means that it waits for a backup to end",
    }),
    otherFileCount: t.Integer({ description: "Once they are `deleted`: the files that stay, because the server has not written them" }),
  },
  { $id: "DroppedTable" },
);

const list = route({
  method: "GET",
  path: "/_sys/tables/{name}",
  permission: onStream("delete"),
  summary: "List the tables that can be dropped",
  description:
    "Lists the Iceberg tables of the stream or topic, and of deleted ones that had its name, oldest first. Any node can respond.",
  responses: {
    200: {
      description: "The tables, of which there may be none",
      schema: StoredTables,
      example: { tables: [{ id: 7, state: "current", location: LOCATION, rowCount: 1200 } satisfies StoredTable], isNameInUse: true },
    },
    400: invalid("names under /_sys are reserved for the server"),
  },
  handle: ({ context, params }) => context.files.drops.list(params.name),
});

const drop = route({
  method: "DELETE",
  path: "/_sys/tables/{name}",
  permission: onStream("delete"),
  audit: ({ params, query }) => ({ act: "drop_table", name: params.name, detail: `table ${query().id}` }),
  summary: "Drop a table",
  description:
    "Removes the table from the catalog, turns its export off, and deletes its files. The stream keeps its records. It cannot be undone, " +
    "and is safe to repeat.",
  query: {
    id: {
      description: "The table's `id` in the list.",
      schema: t.Integer({ minimum: 1, maximum: TABLE_ID_MAX }),
      example: "7",
      required: true,
    },
  },
  responses: {
    200: {
      description: "The table is dropped",
      schema: DroppedTable,
      example: { location: LOCATION, files: "deleted", otherFileCount: 0 } satisfies DropResult,
    },
    400: invalid("names under /_sys are reserved for the server"),
    404: { ...NOT_FOUND, description: "The name has no table with this id" },
    409: failure(
      "The stream or topic is protected (`protected`), or is being erased, or the files root may be that of another cluster",
      "conflict",
      "the table of /shop/clicks cannot be dropped during an erasure; wait for that with pico erase",
    ),
  },
  handle: ({ context, params, query }) => context.files.drops.drop(params.name, query().id ?? 0),
});

export const STORED_TABLE_ROUTES: RouteFamily = { ...FAMILY, routes: [list, drop] };
