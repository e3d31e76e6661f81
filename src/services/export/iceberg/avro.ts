/**
 * Avro container files with one uncompressed block (https://avro.apache.org/docs/1.12.0/specification/). The reader accepts only what
 * the writer makes. Both leave the records to their callers, whose schemas carry Iceberg's field ids.
 */
import { ByteReader, ByteWriter, utf8Decoder, utf8Encoder } from "../../../lib/bytes.ts";
import { PicoError } from "../../../lib/errors.ts";

const MAGIC = utf8Encoder.encode("Obj\x01");
/** It is usually random, so that a reader can find a block in the middle of a file. Nobody splits a manifest. */
const SYNC_MARKER = utf8Encoder.encode("picomq-avro-sync");

export function field(id: number, name: string, type: unknown): object {
  return { name, type, "field-id": id };
}

/** Its value is preceded by `present`. */
export function optionalField(id: number, name: string, type: unknown): object {
  return { ...field(id, name, ["null", type]), default: null };
}

export function record(name: string, fields: readonly object[]): object {
  return { type: "record", name, fields };
}

export class AvroWriter extends ByteWriter {
  /** Also writes an `int`. */
  long(value: number): void {
    this.signedVarint(value);
  }

  blob(value: Uint8Array): void {
    this.long(value.length);
    this.bytes(value);
  }

  string(value: string): void {
    this.blob(utf8Encoder.encode(value));
  }

  /** Selects the branch of an optional field that has a value. */
  present(): this {
    this.long(1);
    return this;
  }

  /** Also writes a map. */
  array<T>(items: readonly T[], write: (item: T) => void): void {
    if (items.length > 0) this.long(items.length);
    for (const item of items) write(item);
    this.long(0);
  }
}

export class AvroReader extends ByteReader {
  long(): number {
    const value = this.varint();
    return value % 2 === 0 ? value / 2 : -(value + 1) / 2;
  }

  blob(): Uint8Array {
    return this.bytes(this.long());
  }

  string(): string {
    return utf8Decoder.decode(this.blob());
  }

  present(): this {
    if (this.long() !== 1) throw foreignFile(this.what);
    return this;
  }

  array(read: () => void): void {
    for (let count = this.long(); count > 0; count = this.long()) for (; count > 0; count--) read();
  }
}

export function encodeContainer<T>(
  schema: object,
  header: Readonly<Record<string, string>>,
  items: readonly T[],
  write: (writer: AvroWriter, item: T) => void,
): Uint8Array {
  const block = new AvroWriter();
  for (const item of items) write(block, item);
  const file = new AvroWriter();
  file.bytes(MAGIC);
  file.array(Object.entries({ ...header, "avro.schema": JSON.stringify(schema), "avro.codec": "null" }), ([name, value]) => {
    file.string(name);
    file.string(value);
  });
  file.bytes(SYNC_MARKER);
  if (items.length === 0) return file.written();
  file.long(items.length);
  file.blob(block.written());
  file.bytes(SYNC_MARKER);
  return file.written();
}

/** Throws `corrupt`. `what` names the file. */
export function decodeContainer<T>(
  bytes: Uint8Array,
  what: string,
  read: (reader: AvroReader, header: ReadonlyMap<string, string>) => T,
): T[] {
  const reader = new AvroReader(bytes, 0, bytes.length, what);
  if (!reader.skipIf(MAGIC)) throw foreignFile(what);
  const header = new Map<string, string>();
  reader.array(() => header.set(reader.string(), reader.string()));
  if (!reader.skipIf(SYNC_MARKER)) throw foreignFile(what);
  if (reader.remaining === 0) return [];
  const [count] = [reader.long(), reader.long()];
  const items: T[] = [];
  try {
    while (items.length < count) items.push(read(reader, header));
  } catch (error) {
    throw foreignFile(what, error);
  }
  if (!reader.skipIf(SYNC_MARKER)) throw foreignFile(what);
  return items;
}

function foreignFile(what: string, cause?: unknown): PicoError {
  return new PicoError("corrupt", `${what} is damaged, or another program has written it`, { where: what }, cause);
}
