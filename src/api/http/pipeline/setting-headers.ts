/** Reads the settings in the headers of a PUT, and reports a stream's settings in a response. Used by both protocols. */
import { type TSchema, Type } from "@sinclair/typebox";
import { PicoError } from "../../../lib/errors.ts";
import type { StreamSettings } from "../../../metadata/commands/command.ts";
import { TextField, U64_OR_EMPTY } from "../../../wire/field-schemas.ts";
import { type ProtocolHeaders, settingHeader } from "../../../wire/header-names.ts";
import { formatTimestamp } from "../../../wire/rfc3339.ts";
import { invalidField, titleCase } from "../../../wire/schema-check.ts";
import { byName, describeType, isNumberType, parseText, storedValue } from "../../../wire/setting.ts";
import { HEADER_SETTINGS, type StoredSections, toStored } from "../../../wire/stream-settings.ts";
import type { HeaderRecord, ResponseHeaders } from "../server/exchange.ts";

/** The schemas that check the syntax of the headers and describe them in OpenAPI. */
export function settingFields(names: ProtocolHeaders): Record<string, TSchema> {
  const fields: Record<string, TSchema> = {};
  for (const setting of HEADER_SETTINGS) {
    const title = setting.header.requestText ?? `${setting.description}.`;
    const digits = { pattern: U64_OR_EMPTY, description: `${describeType(setting.type)} in plain digits`, title };
    fields[settingHeader(names, setting)] = isNumberType(setting.type) ? Type.Optional(Type.String(digits)) : TextField(title);
  }
  return fields;
}

/** The names of the headers, for CORS. */
export function settingHeaderList(names: ProtocolHeaders): string {
  return HEADER_SETTINGS.map((setting) => titleCase(settingHeader(names, setting))).join(", ");
}

/** An empty header counts as absent. Throws `bad_request` for an invalid value or a similar, unknown header. */
export function readSettingHeaders(headers: HeaderRecord, names: ProtocolHeaders): StoredSections {
  for (const name in headers) if (headers[name] !== "") rejectSimilarHeader(name, names);
  const values = byName(HEADER_SETTINGS, (setting) => {
    const name = settingHeader(names, setting);
    const text = headers[name];
    if (!text) return undefined;
    const value = parseText(setting.type, text);
    if (value === undefined) throw invalidField("header", name, describeType(setting.type), text);
    return value;
  });
  return toStored(values);
}

/** A header such as `Pico-Retention-Days` starts with the name of a section. Ignoring it would silently drop the setting. */
function rejectSimilarHeader(name: string, names: ProtocolHeaders): void {
  const similar = HEADER_SETTINGS.filter(({ section }) => name.startsWith(names.prefix + section));
  const known = similar.map((setting) => settingHeader(names, setting));
  if (known.length === 0 || known.includes(name)) return;
  throw new PicoError("bad_request", `unknown header ${titleCase(name)}; use ${known.map(titleCase).join(" or ")}`, { what: name });
}

/** Adds the stream's lifetime, and each setting that differs from its default. */
export function addSettingHeaders(head: ResponseHeaders, settings: StreamSettings, names: ProtocolHeaders): void {
  if (settings.ttlSeconds !== null) head[titleCase(names.ttl)] = String(settings.ttlSeconds);
  if (settings.expiresAtMs !== null) head[titleCase(names.expiresAt)] = formatTimestamp(settings.expiresAtMs);
  for (const setting of HEADER_SETTINGS) {
    const value = storedValue(setting, settings);
    if (value !== setting.default) head[titleCase(settingHeader(names, setting))] = String(value);
  }
}
