/**
 * The codecs from which commands and state rows are built. Changing a layout requires a new version of each format that uses it.
 *
 * | codec | layout |
 * | --- | --- |
 * | `flag` | u8 0 or 1 |
 * | `optional` | a flag, then the value unless it is null |
 * | `list` | varint count, then the elements |
 * | `enumeration` | u8 code. Codes are permanent, and are never reused |
 * | `struct` | the fields in the order of their declaration |
 * | `changes` | for each field a flag, then the value if the field is present |
 * | `tagged` | for each field that is present its u8 tag and its value, then a 0. Tags are permanent, and are never reused |
 */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";

export interface Codec<T> {
  write(writer: ByteWriter, value: T): void;
  read(reader: ByteReader): T;
}

export type ValueOf<C> = C extends Codec<infer T> ? T : never;

/** The codec of each field of `T`, in stored order. */
export type Fields<T> = { readonly [Name in keyof T]-?: Codec<T[Name]> };

export const byte: Codec<number> = { write: (writer, value) => writer.u8(value), read: (reader) => reader.u8() };
export const int32: Codec<number> = { write: (writer, value) => writer.i32(value), read: (reader) => reader.i32() };
export const uint64: Codec<bigint> = { write: (writer, value) => writer.bigU64(value), read: (reader) => reader.bigU64() };
export const varint: Codec<number> = { write: (writer, value) => writer.varint(value), read: (reader) => reader.varint() };
export const text: Codec<string> = { write: (writer, value) => writer.text(value), read: (reader) => reader.text() };

export const flag: Codec<boolean> = {
  write: (writer, value) => writer.u8(value ? 1 : 0),
  read(reader) {
    const value = reader.u8();
    if (value > 1) throw new PicoError("corrupt", `${reader.what}: invalid flag ${value} at byte ${reader.at - 1}`, { where: reader.what });
    return value === 1;
  },
};

export const registration: Codec<RegistrationName> = struct({ nodeId: int32, nodeEpoch: varint });

export function optional<T>(codec: Codec<T>): Codec<T | null> {
  return {
    write(writer, value) {
      flag.write(writer, value !== null);
      if (value !== null) codec.write(writer, value);
    },
    read: (reader) => (flag.read(reader) ? codec.read(reader) : null),
  };
}

export function list<T>({ write, read }: Codec<T>): Codec<readonly T[]> {
  return { write: (writer, values) => writeList(writer, values, write), read: (reader) => readList(reader, read) };
}

/** An unknown code was written by a newer build, and throws `incompatible`. */
export function enumeration<T extends string>(what: string, codes: Readonly<Record<T, number>>): Codec<T> {
  const values = new Map((Object.keys(codes) as T[]).map((value) => [codes[value], value]));
  return {
    write: (writer, value) => writer.u8(codes[value]),
    read(reader) {
      const number = reader.u8();
      const value = values.get(number);
      if (value === undefined) throw new PicoError("incompatible", `unknown ${what} ${number}; upgrade PicoMQ`, { what, number });
      return value;
    },
  };
}

/**
 * Compiles the functions that one would write by hand, as TypeBox does for its checks. A loop over the fields takes about 1.5 times as long to
 * decode a batch, because all structs would share its property accesses and calls. The field names are literals in this source tree.
 */
export function struct<T>(fields: Fields<T>): Codec<Readonly<T>> {
  const names = Object.keys(fields);
  const writes = names.map((name) => `fields.${name}.write(writer, value.${name});`).join("");
  const reads = names.map((name) => `${name}: fields.${name}.read(reader)`).join();
  return new Function("fields", `return { write(writer, value) { ${writes} }, read: (reader) => ({ ${reads} }) };`)(fields);
}

/** A change to some of the fields. An absent field stays as it is. */
export function changes<T>(fields: Fields<T>): Codec<Readonly<Partial<T>>> {
  const names = Object.keys(fields) as (keyof T)[];
  return {
    write(writer, change) {
      for (const name of names) {
        const value: T[keyof T] | undefined = change[name];
        flag.write(writer, value !== undefined);
        if (value !== undefined) fields[name].write(writer, value);
      }
    },
    read(reader) {
      const change: Partial<T> = {};
      for (const name of names) if (flag.read(reader)) change[name] = fields[name].read(reader);
      return change;
    },
  };
}

/** Optional fields, to which more can be added without changing the bytes of the others. An unknown tag throws `incompatible`. */
export function tagged<T>(fields: { readonly [Name in keyof T]-?: readonly [tag: number, codec: Codec<NonNullable<T[Name]>>] }): Codec<T> {
  const names = Object.keys(fields) as (keyof T)[];
  return {
    write(writer, values) {
      for (const name of names) {
        const value = values[name];
        if (value === undefined || value === null) continue;
        const [tag, codec] = fields[name];
        writer.u8(tag);
        codec.write(writer, value);
      }
      writer.u8(0);
    },
    read(reader) {
      const values: Partial<T> = {};
      for (let tag = reader.u8(); tag !== 0; tag = reader.u8()) {
        const name = names.find((candidate) => fields[candidate][0] === tag);
        if (name === undefined)
          throw new PicoError("incompatible", `${reader.what}: unknown field ${tag}; upgrade PicoMQ`, { number: tag });
        values[name] = fields[name][1].read(reader);
      }
      return values as T;
    },
  };
}

export function writeList<T>(writer: ByteWriter, values: readonly T[], write: (writer: ByteWriter, value: T) => void): void {
  writer.varint(values.length);
  for (const value of values) write(writer, value);
}

export function readList<T>(reader: ByteReader, read: (reader: ByteReader) => T): T[] {
  const count = reader.varint();
  // Each element takes at least one byte. This check stops a corrupt count from causing a huge allocation.
  if (count > reader.remaining) {
    throw new PicoError("corrupt", `${reader.what}: a list of ${count} elements does not fit in ${reader.remaining} bytes`, {
      where: reader.what,
    });
  }
  const values: T[] = [];
  for (let i = 0; i < count; i++) values.push(read(reader));
  return values;
}
