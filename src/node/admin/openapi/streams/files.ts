/** The OpenAPI description of the continuous export: the header of a PUT, the members of the configuration, and the flush. */
import { Type as t } from "@sinclair/typebox";
import { FILES_INTERVAL_MS_DEFAULT } from "../../../../lib/limits.ts";
import { FILE_FORMATS } from "../../../../metadata/commands/file-commands.ts";
import { settingSchema, valueSchema } from "../../../../wire/schemas/settings.ts";
import { byName } from "../../../../wire/setting.ts";
import { FILES_SETTINGS, STREAM_SETTINGS } from "../../../../wire/stream-settings.ts";
import type { OperationSpec, ParameterSpec } from "./operation-spec.ts";
import { NAME_PARAMETER, type SharedRoute } from "./shared.ts";

const { files } = STREAM_SETTINGS;

export const FILES_MEMBERS = {
  ...byName(FILES_SETTINGS, ({ type, description }) =>
    t.Optional(valueSchema(type, { description: `${description}. Only while files are on` })),
  ),
  files: t.Optional(valueSchema(files.type, { description: "Only while files are on: their format" })),
  filesStatus: t.Optional(
    t.Object(
      {
        location: t.String({ description: "The directory of the files: `file://` and a path on the server, or `s3://BUCKET/PREFIX`" }),
        fileCount: t.Integer({ minimum: 0, description: "The files written, without those of segments that have been removed" }),
        lagRecords: t.Union([t.Integer(), t.Null()], { description: "The records not in a file yet; null if an owner does not respond" }),
        error: t.Union([t.String(), t.Null()], { description: "Why the export is failing; null if it is not" }),
        warning: t.Optional(
          t.String({ description: "Only while the content type is the default, with which the files hold binary bodies" }),
        ),
      },
      { description: "Only while files are on: the state of the export" },
    ),
  ),
};

export const FILES_PATCH_MEMBERS = {
  ...byName(FILES_SETTINGS, settingSchema),
  files: t.Union([...valueSchema(files.type).anyOf, t.Null()], { description: `${files.description}; null turns them off` }),
  filesStatus: t.Unknown({ description: "Ignored, so that a configuration can be sent back as it is" }),
};

const FlushedFiles = t.Object(FILES_MEMBERS, { $id: "FlushedFiles" });

export function filesParameter(prefix: "Pico" | "Stream"): ParameterSpec {
  return {
    name: `${prefix}-Files`,
    in: "header",
    description:
      "Exports the records continuously as `parquet` or `jsonl` files, also if the name exists without files. Gets 409 if it has the other format.",
    // An empty value counts as absent.
    schema: t.String({ pattern: `^(${FILE_FORMATS.join("|")})?$` }),
  };
}

export function flushOperation({ tag, responses, badRequest, conflict }: SharedRoute): OperationSpec {
  const { 307: _anyNode, 412: _unconditional, ...shared } = responses;
  const filesStatus = { location: "s3://lake/files/orders", fileCount: 12, lagRecords: 0, error: null };
  return {
    tag,
    summary: "Flush a stream's files",
    description:
      "Responds once every acknowledged record of the stream or topic is in a file, or with 503 and the cause after at most a minute. Any node serves it.",
    parameters: [
      NAME_PARAMETER,
      {
        name: "flush",
        in: "query",
        description: "Selects the flush. Its value is ignored.",
        schema: t.String(),
        example: "true",
        required: true,
      },
    ],
    responses: {
      ...shared,
      200: {
        description: "The records are in files",
        schema: FlushedFiles,
        example: { files: "parquet", filesIntervalMs: FILES_INTERVAL_MS_DEFAULT, filesStatus },
      },
      400: badRequest('stream name "/a/%zz" has a malformed percent escape, or one that is not UTF-8'),
      409: conflict("Files are off", '/orders has no files to flush; set "files" in PATCH /_streams/orders'),
    },
  };
}
