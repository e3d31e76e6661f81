/** The response of `GET /admin/space`. */
import { Type as t } from "@sinclair/typebox";
import { ADMIN_ITEMS_MAX } from "../../../domain/limits.ts";
import { Count, OneOf } from "../../../wire/schemas/parts.ts";

export const SPACE_ITEMS_DEFAULT = 20;

const Item = t.Object({
  name: t.String({ description: "Name of the stream or topic. For `files`, the name of their directory" }),
  kind: OneOf(
    ["stream", "topic", "internal", "deleted", "files"],
    "`internal` holds the state of a group, a queue or the like. `deleted` is kept for its forks. `files` were exported by a stream that is gone",
  ),
  isQueueSource: t.Optional(t.Boolean({ description: "Present if a queue reads it, so that a trim or a delete would lose jobs" })),
  resultsOf: t.Optional(
    t.String({ description: "Present if it holds the results of jobs: the name of their queue, which can discard them" }),
  ),
  bytes: Count("The sum of the three sizes below"),
  recordBytes: Count("Records that must be kept, as they are stored"),
  payloadBytes: Count("Payloads in the store"),
  fileBytes: Count("Exported files and tables. Deleting the stream does not delete them"),
});

export const SpaceResponse = t.Object(
  {
    items: t.Array(Item, { maxItems: ADMIN_ITEMS_MAX, description: "Largest first" }),
    count: Count("Items that there would be without a limit"),
    totalBytes: Count("The size of all of those"),
    complete: t.Boolean({ description: "False if the store failed or took too long, so that sizes may be too low" }),
  },
  { $id: "Space" },
);

export type Space = typeof SpaceResponse.static;
export type SpaceItem = typeof Item.static;
