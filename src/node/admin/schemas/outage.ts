/** The failure of something that a node depends on, as several responses report it. */
import { Type as t } from "@sinclair/typebox";
import { Nullable, OneOf } from "../../../wire/schemas/parts.ts";

export const Dependency = OneOf(["disk", "database", "wal", "object_store"], "What is failing. A `disk` is full");

export const OutageResponse = t.Object(
  {
    dependency: Dependency,
    location: Nullable(
      t.String({ description: "Its URL or path" }),
      "for the metadata database, or if the token is limited to some streams",
    ),
    error: t.String({ description: "Its latest failure" }),
  },
  { description: "Present while something that the node depends on is failing. Of several, it is the first that `dependency` lists" },
);

export type Outage = typeof OutageResponse.static;
