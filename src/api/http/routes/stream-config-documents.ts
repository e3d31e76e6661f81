/** The bodies of the requests and responses under `/_streams`, which follow from the table of settings. */
import { Type as t } from "@sinclair/typebox";
import type { FilesStatus } from "../../../services/export/file-service.ts";
import { settingSchema, valueSchema } from "../../../wire/schemas/settings.ts";
import { byName } from "../../../wire/setting.ts";
import { COMMON_SETTINGS, FILES_SETTINGS, SCALING_SETTINGS, STREAM_SETTINGS } from "../../../wire/stream-settings.ts";

const { contentType, partitions, files, columns } = STREAM_SETTINGS;

const Columns = valueSchema(columns.type, { description: `${columns.description}. Only if there are any` });

const MEMBERS = {
  columns: t.Optional(Columns),
  kafkaTopic: t.Union([t.String(), t.Null()], {
    description: "The name for Kafka clients, which follows from the path and cannot be changed. Null if they cannot name it",
  }),
  contentType: valueSchema(contentType.type, { description: contentType.description }),
  partitions: t.Union([valueSchema(partitions.type), t.Null()], { description: partitions.description }),
  ...byName(COMMON_SETTINGS, settingSchema),
  ...byName(SCALING_SETTINGS, (setting) => t.Optional(settingSchema(setting))),
};

const ColumnNote = t.Object({
  column: t.Union([t.String(), t.Null()], { description: "Null for bodies that are not JSON objects, which concern all columns" }),
  kind: t.Union([t.Literal("misfits"), t.Literal("bodies"), t.Literal("timeUnit"), t.Literal("text"), t.Literal("empty")]),
  message: t.String(),
  remedies: t.Array(t.Object({ purpose: t.String(), command: t.String({ description: "For a POSIX shell" }) }), {
    description: "The first is the usual one. There is none unless a wider type holds the misfits and every value that fits today",
  }),
});

const FILES_MEMBERS = {
  ...byName(FILES_SETTINGS, ({ type, description }) =>
    t.Optional(valueSchema(type, { description: `${description}. Only while files are on` })),
  ),
  files: t.Optional(valueSchema(files.type, { description: "Only while files are on: their format" })),
  filesStatus: t.Optional(
    t.Object(
      {
        location: t.String({
          description: "The directory of the files: `file://` and a path on the server, or a bucket's URI (`s3://`, `gs://` or `abfss://`)",
        }),
        fileCount: t.Integer({ minimum: 0, description: "The files written, without those of segments that have been removed" }),
        lagRecords: t.Union([t.Integer(), t.Null()], {
          description: "The records not in a file or snapshot yet; null if an owner does not respond",
        }),
        error: t.Union([t.String(), t.Null()], { description: "Why the export is failing; null if it is not" }),
        misfits: t.Optional(
          t.Object({}, { additionalProperties: t.Integer(), description: "Only with typed columns: how many values did not fit each" }),
        ),
        columnNotes: t.Optional(
          t.Array(ColumnNote, { description: "Only if a typed column has misfits, has become text, or has guessed the unit of a time" }),
        ),
        prefixedColumns: t.Optional(
          t.Array(t.String(), {
            description: "Only if typed columns have taken standard names: the standard columns that are called `pico_NAME` instead",
          }),
        ),
        backfill: t.Optional(
          t.Object(
            {
              doneRecords: t.Integer(),
              remainingRecords: t.Union([t.Integer(), t.Null()]),
            },
            { description: "Only while a backfill runs: the rows that it has rewritten, and those that are left, once they are counted" },
          ),
        ),
        table: t.Optional(
          t.Array(t.String(), { description: "Only for a table: its namespace and its name in the catalog, for this token" }),
        ),
        warning: t.Optional(
          t.String({ description: "Only while the content type is the default, with which the files hold binary bodies" }),
        ),
      },
      { description: "Only while files are on: the state of the export" },
    ),
  ),
};

const FILES_PATCH_MEMBERS = {
  ...byName(FILES_SETTINGS, settingSchema),
  files: t.Union([...valueSchema(files.type).anyOf, t.Null()], { description: `${files.description}; null turns them off` }),
  columns: t.Union([Columns, t.String(), t.Null()], {
    description: "Replaces the typed columns, given as a list or as in `page:string,user.id:long`; null drops them all",
  }),
  backfill: t.Boolean({
    description:
      "True lets a column change its type, and fills all typed columns of a table's rows in the background. By default, only a new column is filled. False leaves a new column null in the earlier rows",
  }),
  filesStatus: t.Unknown({ description: "Ignored, so that a configuration can be sent back as it is" }),
};

export const FlushedFiles = t.Object(FILES_MEMBERS, { $id: "FlushedFiles" });

export const StreamConfig = t.Object({ ...MEMBERS, ...FILES_MEMBERS }, { $id: "StreamConfig" });
export const StreamConfigPatch = t.Partial(t.Object({ ...MEMBERS, ...FILES_PATCH_MEMBERS }, { additionalProperties: false }), {
  $id: "StreamConfigPatch",
});

export const CONFIG_EXAMPLE = {
  kafkaTopic: "orders",
  contentType: "application/json",
  partitions: 1,
  ...byName(COMMON_SETTINGS, (setting) => setting.default),
  retentionMs: 86_400_000,
};

export function filesMembers(status: FilesStatus | null): object {
  if (status === null) return {};
  const state = Object.entries(status).filter(([field]) => !FILES_SETTINGS.some(({ key }) => key === field));
  return { files: status.format, filesIntervalMs: status.intervalMs, filesStatus: Object.fromEntries(state) };
}
