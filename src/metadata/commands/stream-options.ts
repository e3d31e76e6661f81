/**
 * The options of a stream or topic: its settings other than the content type, the lifetime and the retention. They are stored by name,
 * and each value with its type, so a new one needs no change here. `wire/stream-settings.ts` declares them.
 *
 * | bytes | content |
 * | --- | --- |
 * | varint | number of options |
 * | ... | each option, in the order of the names: the name as text, u8 type, then a varint for an integer, or text for a fraction or a text |
 */

import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { type Codec, enumeration, readList, writeList } from "./field-format.ts";
import type { Retention } from "./retention.ts";

type OptionValue = boolean | number | string;

/** Has only the options that differ from their defaults. */
export type StreamOptions = Readonly<Record<string, OptionValue>>;

/** An absent option stays as it is, and null restores its default. */
export type OptionsChange = Readonly<Record<string, OptionValue | null>>;

const valueType = enumeration("type of option", { null: 0, false: 1, true: 2, integer: 3, fraction: 4, text: 5 });

function writeOption(writer: ByteWriter, [name, value]: [string, OptionValue | null]): void {
  writer.text(name);
  if (value === null || typeof value === "boolean") valueType.write(writer, `${value}`);
  else if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) {
    valueType.write(writer, "integer");
    writer.varint(value);
  } else {
    valueType.write(writer, typeof value === "number" ? "fraction" : "text");
    writer.text(String(value));
  }
}

function readOption(reader: ByteReader): [string, OptionValue | null] {
  const name = reader.text();
  const type = valueType.read(reader);
  if (type === "integer") return [name, reader.varint()];
  if (type === "fraction") return [name, Number(reader.text())];
  if (type === "text") return [name, reader.text()];
  return [name, type === "null" ? null : type === "true"];
}

export const OptionsChange: Codec<OptionsChange> = {
  write(writer, change) {
    const sorted = Object.entries(change).sort(([left], [right]) => (left < right ? -1 : 1));
    writeList(writer, sorted, writeOption);
  },
  read: (reader) => Object.fromEntries(readList(reader, readOption)),
};

export const StreamOptions = OptionsChange as Codec<StreamOptions>;

/** Returns the settings with their options changed. Settings without options have no such property. */
export function withOptions<T extends { readonly options?: StreamOptions }>(settings: T, change: OptionsChange | undefined): T {
  if (change === undefined) return settings;
  const { options: current, ...others } = settings;
  const entries = Object.entries({ ...current, ...change }).filter(([, value]) => value !== null);
  return (entries.length === 0 ? others : { ...others, options: Object.fromEntries(entries) }) as T;
}

/** Whether the stream or topic keeps only the latest record of each key. */
export function isCompacted({ options }: { readonly options?: StreamOptions | undefined }): boolean {
  return options?.compact === true;
}

/** Whether requests that would remove the records of the stream or topic are refused. */
export function isProtected({ options }: { readonly options?: StreamOptions | undefined }): boolean {
  return options?.protected === true;
}

/** Set before the first copy that keeps its times. No client can see or change it. */
export const OLD_RECORDS_OPTION: StreamOptions = { hasOldRecords: true };

/** Whether the stream or topic may have records that are older than itself. */
export function hasOldRecords({ options }: { readonly options?: StreamOptions | undefined }): boolean {
  return options?.hasOldRecords === true;
}

/** Returns the limits that trim the stream. With Kafka's policy `compact` alone, its limits are stored but have no effect. */
export function retentionInForce(settings: { readonly retention?: Retention; readonly options?: StreamOptions }): Retention | undefined {
  return isCompacted(settings) && settings.options?.compactRetention === "ignore" ? undefined : settings.retention;
}
