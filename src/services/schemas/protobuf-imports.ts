/** The files that Protobuf's serializers take for granted, and never register. Only the names and numbers of their fields matter here. */
import protobuf from "protobufjs";
import api from "protobufjs/google/protobuf/api.json";
import plugin from "protobufjs/google/protobuf/compiler/plugin.json";
import descriptor from "protobufjs/google/protobuf/descriptor.json";
import type from "protobufjs/google/protobuf/type.json";

const numbered = (items: readonly string[], first: number): string => items.map((item, at) => `${item} = ${first + at};`).join(" ");
const message = (name: string, fields: string, nested = ""): string => `message ${name} { ${numbered(fields.split(", "), 1)} ${nested} }`;
const enumeration = (name: string, values: string): string => `enum ${name} { ${numbered(values.split(" "), 0)} }`;

const [DAY, TIME] = ["int32 year, int32 month, int32 day", "int32 hours, int32 minutes, int32 seconds, int32 nanos"];
const ADDRESS =
  "int32 revision, string region_code, string language_code, string postal_code, string sorting_code, string administrative_area, " +
  "string locality, string sublocality, repeated string address_lines, repeated string recipients, string organization";
const SHORT_CODE = message("ShortCode", "string region_code, string number");

/** The packages that the library does not have. */
const PACKAGES: Readonly<Record<string, readonly string[]>> = {
  confluent: [message("Meta", "string doc, map<string,string> params, repeated string tags")],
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
    message("PhoneNumber", "optional string e164_number, ShortCode short_code, string extension", SHORT_CODE),
    message("PostalAddress", ADDRESS),
    message("Quaternion", "double x, double y, double z, double w"),
    message("TimeOfDay", TIME),
    message("TimeZone", "string id, string version"),
  ],
};

/** Adds the built-in types that `imports` may need, except those that a registered file has defined. */
export function addBuiltInTypes(root: protobuf.Root, imports: readonly string[]): void {
  const isImported = (prefix: string): boolean => imports.some((path) => path.startsWith(prefix));
  if (isImported("google/")) {
    const files: protobuf.INamespace[] = Object.keys(protobuf.common).flatMap((path) => protobuf.common.get(path) ?? []);
    // The types of `api`, which has `SourceContext`, and of `descriptor` keep the library's camel case, because tables have columns with
    // those paths. Each precedes the file that repeats some of its types.
    files.push(api, withWrittenNames(type));
    // These are larger than all others together.
    if (isImported("google/protobuf/descriptor") || isImported("google/protobuf/compiler/"))
      files.push(descriptor, withWrittenNames(plugin));
    for (const file of files) addMissing(root, new protobuf.Root().addJSON(file.nested ?? {}));
  }
  for (const [name, types] of Object.entries(PACKAGES)) {
    if (!isImported(name.replace(".", "/"))) continue;
    addMissing(root, protobuf.parse(`syntax = "proto3"; package ${name}; ${types.join(" ")}`, { keepCase: true }).root);
  }
}

function addMissing(target: protobuf.NamespaceBase, source: protobuf.NamespaceBase): void {
  for (const nested of [...source.nestedArray]) {
    const isPackage = nested instanceof protobuf.Namespace && !(nested instanceof protobuf.Type);
    if (isPackage) addMissing(target.define(nested.name), nested);
    else if (target.get(nested.name) === null) target.add(nested);
  }
}

/** The library has the names of fields in camel case, and Google's files have them in snake case. */
function withWrittenNames(definition: protobuf.INamespace & Partial<protobuf.IType>): protobuf.INamespace {
  const { nested = {}, fields, oneofs = {} } = definition;
  const written = (name: string): string => name.replace(/[A-Z]/g, "_$&").toLowerCase();
  const members = fields && {
    fields: Object.fromEntries(Object.entries(fields).map(([name, field]) => [written(name), field])),
    oneofs: Object.fromEntries(Object.entries(oneofs).map(([name, { oneof }]) => [name, { oneof: oneof.map(written) }])),
  };
  const inner = Object.entries(nested).map(([name, each]) => [name, withWrittenNames(each)]);
  return { ...definition, ...members, nested: Object.fromEntries(inner) };
}
