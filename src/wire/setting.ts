/**
 * What the declaration of a setting consists of, and the conversions that follow from it. Streams, queues and token limits each
 * have a table of declarations, from which their schemas and flags are made.
 *
 * Users see a flat set of names, such as `retentionMs`. The server stores and changes a stream's settings in sections, such as
 * `{ retention: { ms } }`, except for options, which it stores by name. This file has no server dependencies, so that clients can import it.
 */
import { parseStrictSize } from "./integers.ts";

/** A whole number. A duration is in milliseconds and a size in bytes; the CLI writes them with units, as in `7d` and `10GiB`. */
export interface NumberType {
  readonly kind: "number" | "duration" | "size";
  /** @default 0 */
  readonly min?: number;
  /** @default 2^53-1 */
  readonly max?: number;
}

export type SettingType =
  | NumberType
  | { readonly kind: "boolean" }
  /** A number from 0 to 1. */
  | { readonly kind: "fraction" }
  | { readonly kind: "choice"; readonly choices: readonly string[] }
  /** Printable ASCII, not empty. `noun` says what the text is, as in "a media type". */
  | { readonly kind: "text"; readonly noun: string; readonly lengthMax: number }
  /** The name of a stream or topic, texts by name, or a list of typed columns. Each is checked by the service that uses it. */
  | { readonly kind: "stream" | "labels" | "columns" };

export type SettingValue = boolean | number | string | null;

export interface Declaration {
  /** Groups related settings of a stream. Every section holds options, except for those that `stream-settings.ts` lists. */
  readonly section?: string;
  /** The setting's field in its section. @default the setting's name */
  readonly key?: string;
  readonly type: SettingType;
  /** The value until another is set. For a stream, null in a request restores it, so a setting without a default cannot be null. */
  readonly default?: SettingValue;
  /** Completes the phrase "null ...", for a setting of a queue that accepts null. */
  readonly ifNull?: string;
  /** It cannot be changed after the queue is created. */
  readonly isFixed?: true;
  /**
   * The command version that introduced an option of a stream or a setting of a queue. A value other than the default is refused while an
   * older node is live, and keeps such nodes out once it is set.
   */
  readonly since?: number;
  /** One sentence without a full stop, for OpenAPI. */
  readonly description: string;
  /**
   * The header that sets it in a PUT, without `Pico-` or `Stream-`. A setting with a header is also reported wherever a stream's
   * state is: in the response to HEAD, the list of streams, the admin API and `pico head`. The two texts default to `description`.
   */
  readonly header?: { readonly name: string; readonly requestText?: string; readonly responseText?: string };
  readonly flag?: {
    readonly name: string;
    /** @default the description */
    readonly help?: string;
    /** For an invalid value, the error shows `example`, or says `problem`. */
    readonly example?: string;
    readonly problem?: string;
    /** A boolean takes `on` or `off`. Otherwise it is a switch, which `--no-` undoes. */
    readonly takesOnOff?: true;
  };
  /**
   * The topic config. `min` is the lowest number that Kafka accepts, `noLimit` is how it shows null if not as -1, and `broker` is the
   * broker config that shows the default. `isOwn` marks a config that Kafka lacks. It is described only while it is set, so that tools
   * can copy the others to Kafka, and AlterConfigs keeps it if the request leaves it out, as a tool that does not know it would.
   */
  readonly kafka?: {
    readonly name: string;
    readonly text?: string;
    readonly isOwn?: true;
    readonly min?: number;
    readonly noLimit?: string;
    readonly broker?: { readonly name: string; readonly text: string };
  };
}

/** The part of a declaration that a client needs. */
export type TypeDeclaration = Pick<Declaration, "section" | "key" | "type" | "default" | "header">;

export interface SettingNames {
  /** The JSON field, which is also the client's option. */
  readonly name: string;
  readonly section: string;
  readonly key: string;
}

export type Setting = Declaration & SettingNames;
export type TypedSetting = TypeDeclaration & SettingNames;

export type SettingWith<Part extends keyof Declaration> = Setting & Required<Pick<Declaration, Part>>;

type Table = Readonly<Record<string, Declaration>>;

type ValueOfKind<Kind> = Kind extends "boolean" ? boolean : Kind extends "text" ? string : number;

type ValueOf<D extends Declaration> =
  | (D["type"] extends { choices: readonly (infer Choice)[] } ? Choice : ValueOfKind<D["type"]["kind"]>)
  | (D extends { default: null } ? null : never);

/** The values, by name, of the settings whose declarations match `Filter`. */
export type Values<T extends Table, Filter = unknown> = { [Name in keyof T as T[Name] extends Filter ? Name : never]: ValueOf<T[Name]> };

/** The same values in their sections. */
export type Sections<T extends Table> = {
  [Section in T[keyof T]["section"] & string]: {
    [Name in keyof Values<T, { section: Section }> & keyof T as T[Name] extends { key: infer Key extends string } ? Key : Name]: ValueOf<
      T[Name]
    >;
  };
};

export function listSettings(table: Table): readonly Setting[];
export function listSettings(table: Readonly<Record<string, TypeDeclaration>>): readonly TypedSetting[];
export function listSettings(table: Readonly<Record<string, TypeDeclaration>>): readonly TypedSetting[] {
  return Object.entries(table).map(([name, declaration]) => ({ name, section: "", key: name, ...declaration }));
}

/** Selects the settings that declare `part`. */
export function settingsWith<S extends TypedSetting, Part extends keyof S>(
  part: Part,
  settings: readonly S[],
): readonly (S & Required<Pick<S, Part>>)[] {
  return settings.filter((setting): setting is S & Required<Pick<S, Part>> => setting[part] !== undefined);
}

/** Builds an object with one field for each setting. Leaves out those for which `read` returns undefined. */
export function byName<S extends TypedSetting, T>(settings: readonly S[], read: (setting: S) => T | undefined): Record<string, T> {
  const fields: Record<string, T> = {};
  for (const setting of settings) {
    const value = read(setting);
    if (value !== undefined) fields[setting.name] = value;
  }
  return fields;
}

/** Returns the setting's value from an object that has sections and options, or its default if it is absent. */
export function storedValue({ name, section, key, default: fallback = null }: Setting, sections: object): SettingValue {
  return Reflect.get(sections, section)?.[key] ?? Reflect.get(sections, "options")?.[name] ?? fallback;
}

/** The list of streams writes its fields in snake case. */
export function listField({ name }: TypedSetting): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
}

export function isNumberType(type: SettingType): type is NumberType {
  return type.kind === "number" || type.kind === "duration" || type.kind === "size";
}

/** Returns the `typeof` of a value that is not null. */
export function typeOfValue(type: SettingType): "boolean" | "number" | "string" {
  return type.kind === "boolean" ? "boolean" : type.kind === "choice" || type.kind === "text" ? "string" : "number";
}

export function isValid(type: SettingType, value: unknown): value is NonNullable<SettingValue> {
  if (type.kind === "boolean") return typeof value === "boolean";
  if (type.kind === "fraction") return typeof value === "number" && value >= 0 && value <= 1;
  if (type.kind === "choice") return typeof value === "string" && type.choices.includes(value);
  if (type.kind === "text") return typeof value === "string" && value.length <= type.lengthMax && /^[\x20-\x7e]+$/.test(value);
  if (!isNumberType(type)) return false;
  return typeof value === "number" && Number.isSafeInteger(value) && value >= (type.min ?? 0) && value <= (type.max ?? value);
}

/** Parses a header or a Kafka config. Returns undefined if the text is invalid. */
export function parseText(type: SettingType, text: string): NonNullable<SettingValue> | undefined {
  if (type.kind === "boolean") return /^(true|false)$/i.test(text) ? text.toLowerCase() === "true" : undefined;
  const isFraction = type.kind === "fraction" && /^(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i.test(text);
  const value = isFraction ? Number(text) : isNumberType(type) ? parseStrictSize(text) : text;
  return isValid(type, value) ? value : undefined;
}

/** Completes the sentence "The value must be ...". */
export function describeType(type: SettingType): string {
  if (type.kind === "boolean") return "true or false";
  if (type.kind === "fraction") return "a number from 0 to 1";
  if (type.kind === "choice") return type.choices.map((choice) => `"${choice}"`).join(" or ");
  if (type.kind === "text") return `${type.noun}, of at most ${type.lengthMax} ASCII characters`;
  if (!isNumberType(type)) return type.kind === "stream" ? "the name of a stream or topic" : `a list of ${type.kind}`;
  return `a whole number from ${type.min ?? 0} to ${type.max ?? "2^53-1"}`;
}

/** Completes the phrase "null for ...". */
export function describeDefault({ type, default: value }: Setting): string {
  return value === null ? (isNumberType(type) ? "no limit" : "none") : `the default of ${value}`;
}
