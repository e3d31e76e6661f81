/** The files that Protobuf's serializers take for granted, and never register. Only the names and numbers of their fields matter here. */
import protobuf from "protobufjs";
import api from "protobufjs/google/protobuf/api.json";
import descriptor from "protobufjs/google/protobuf/descriptor.json";

const numbered = (items: readonly string[], first: number): string => items.map((item, at) => `${item} = ${first + at};`).join(" ");
const message = (name: string, fields: string): string => `message ${name} { ${numbered(fields.split(", "), 1)} }`;
const enumeration = (name: string, values: string): string => `enum ${name} { ${numbered(values.split(" "), 0)} }`;

const [DAY, TIME] = ["int32 year, int32 month, int32 day", "int32 hours, int32 minutes, int32 seconds, int32 nanos"];
const ADDRESS =
  "int32 revision, string region_code, string language_code, string postal_code, string sorting_code, string administrative_area, " +
  "string locality, string sublocality, repeated string address_lines, repeated string recipients, string organization";

const PACKAGES: Readonly<Record<string, readonly string[]>> = {
  "confluent.type": [message("Decimal", "bytes value, uint32 precision, int32 scale"), message("Variant", "bytes metadata, bytes value")],
  "google.type": [
    enumeration("CalendarPeriod", "CALENDAR_PERIOD_UNSPECIFIED DAY WEEK FORTNIGHT MONTH QUARTER HALF YEAR"),
    enumeration("DayOfWeek", "DAY_OF_WEEK_UNSPECIFIED MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY SUNDAY"),
    enumeration("Month", "MONTH_UNSPECIFIED JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER"),
    message("Color", "float red, float green, float blue, google.protobuf.FloatValue alpha"),
    message("Date", DAY),
    message("DateTime", `${DAY}, ${TIME}, google.protobuf.Duration utc_offset, TimeZone time_zone`),
    message("Decimal", "string value"),
    message("Expr", "string expression, string title, string description, string location"),
    message("Fraction", "int64 numerator, int64 denominator"),
    message("Interval", "google.protobuf.Timestamp start_time, google.protobuf.Timestamp end_time"),
    message("LatLng", "double latitude, double longitude"),
    message("LocalizedText", "string text, string language_code"),
    message("Money", "string currency_code, int64 units, int32 nanos"),
    message("PhoneNumber", "optional string e164_number, ShortCode short_code, string extension"),
    message("PostalAddress", ADDRESS),
    message("Quaternion", "double x, double y, double z, double w"),
    message("ShortCode", "string region_code, string number"),
    message("TimeOfDay", TIME),
    message("TimeZone", "string id, string version"),
  ],
};
const WELL_KNOWN_FILES = ["any", "duration", "empty", "field_mask", "struct", "timestamp", "wrappers"];

/** Adds the built-in types that `imports` may need, except those that a registered file has defined. */
export function addBuiltInTypes(root: protobuf.Root, imports: readonly string[]): void {
  const add = (name: string, from: protobuf.Root): void => {
    const target = root.define(name);
    for (const type of [...from.define(name).nestedArray]) if (target.get(type.name) === null) target.add(type);
  };
  const isImported = (prefix: string): boolean => imports.some((path) => path.startsWith(prefix));
  const files = WELL_KNOWN_FILES.map((name) => protobuf.common.get(`google/protobuf/${name}.proto`) ?? {});
  if (isImported("google/protobuf/descriptor")) files.push(descriptor);
  if (["api", "type", "source_context"].some((name) => isImported(`google/protobuf/${name}`))) files.push(api);
  if (isImported("google/")) for (const file of files) add("google.protobuf", new protobuf.Root().addJSON(file.nested ?? {}).root);
  for (const [name, types] of Object.entries(PACKAGES)) {
    if (!isImported(name.replace(".", "/"))) continue;
    add(name, protobuf.parse(`syntax = "proto3"; package ${name}; ${types.join(" ")}`, { keepCase: true }).root);
  }
}
