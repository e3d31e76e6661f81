/** The table of stream settings, from which the dashboard builds its forms. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { PICO_HEADERS, settingHeader } from "../../../wire/header-names.ts";
import { Nullable } from "../../../wire/schemas/parts.ts";
import { HEADER_SETTINGS, SETTINGS } from "../../../wire/stream-settings.ts";
import { requires } from "../http/route-permissions.ts";
import { response } from "../schemas/response-schema.ts";

const SettingsResponse = t.Object(
  {
    settings: t.Array(
      t.Object({
        name: t.String({ description: "The field in `GET` and `PATCH /_streams/{name}`" }),
        section: t.String({ description: "Shared by related settings" }),
        type: t.Object(
          {
            kind: t.String({
              description: "Such as `number`, `duration` (in ms), `size` (in bytes), `boolean`, `fraction`, `choice` or `text`",
            }),
          },
          { additionalProperties: true, description: "The kind of value, with its limits, such as `min`, `max` or `choices`" },
        ),
        default: t.Optional(t.Unknown({ description: "The value that null restores. Absent if the setting cannot be null" })),
        description: t.String({ description: "What it does" }),
        header: Nullable(t.String({ description: "The header that sets it in a PUT" }), "if there is none"),
      }),
      { description: "In the order in which they are shown" },
    ),
  },
  { $id: "StreamSettings" },
);

export function settingRoutes() {
  const headers = new Map(HEADER_SETTINGS.map((setting) => [setting.name, settingHeader(PICO_HEADERS, setting)]));
  const settings = SETTINGS.map(({ name, section, type, default: fallback, description }) => ({
    name,
    section,
    type,
    ...(fallback === undefined ? {} : { default: fallback }),
    description,
    header: headers.get(name) ?? null,
  }));
  return new Elysia({ tags: ["Cluster"] }).get("/admin/settings", () => ({ settings }), {
    ...requires("any"),
    response: { 200: response(SettingsResponse, "The settings", { settings: settings.slice(2, 3) }) },
    detail: {
      summary: "List the settings of streams",
      description: "Describes every setting that a stream or topic can have in this version, for programs that build forms.",
    },
  });
}
