/** The headers of streams' settings, for the OpenAPI descriptions of both stream protocols. */

import { Type as t } from "@sinclair/typebox";
import { type HeaderSpec, header, type ParameterSpec } from "../../../../api/http/routes/framework/operation-spec.ts";
import { EXPORT_FORMATS } from "../../../../metadata/commands/file-commands.ts";
import { HEADER_SETTINGS } from "../../../../wire/stream-settings.ts";

export function filesParameter(prefix: "Pico" | "Stream"): ParameterSpec {
  return {
    name: `${prefix}-Files`,
    in: "header",
    description:
      "Exports the records continuously as `parquet` or `jsonl` files or as an `iceberg` table, also if the name exists without files. Gets 409 if it has another format, but a table also counts as `parquet`.",
    // An empty value counts as absent.
    schema: t.String({ pattern: `^(${EXPORT_FORMATS.join("|")})?$` }),
  };
}

/** The response headers that report a stream's lifetime and settings. */
export function settingResponseHeaders(prefix: "Pico" | "Stream"): Readonly<Record<string, HeaderSpec>> {
  const texts = [
    ["TTL", "Sliding TTL in seconds"],
    ["Expires-At", "Expiry time in RFC 3339 format"],
    ...HEADER_SETTINGS.map((setting) => [setting.header.name, setting.header.responseText ?? setting.description]),
  ];
  return Object.fromEntries(texts.map(([name, text]) => [`${prefix}-${name}`, header(`${text}, if set`)]));
}
