/** The fields of the commands about files, in the order written below. `command-format.ts` has their type numbers. */
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { invert, memberOf, readFlag, readNumber, readOptional, writeFlag, writeNumber, writeOptional } from "./field-format.ts";
import type { FileCommand, FileFormat, FilePlan } from "./file-commands.ts";

const FORMAT_NUMBERS: Readonly<Record<FileFormat, number>> = { parquet: 1, jsonl: 2 };
const FORMATS = invert(FORMAT_NUMBERS);

export function writeFileFormat(writer: ByteWriter, format: FileFormat): void {
  writer.u8(FORMAT_NUMBERS[format]);
}

export function readFileFormat(reader: ByteReader): FileFormat {
  return memberOf(FORMATS, reader.u8(), "file format");
}

export function writeFilePlan(writer: ByteWriter, plan: FilePlan): void {
  writer.varint(plan.to);
  writer.text(plan.key);
  writeFileFormat(writer, plan.format);
  writer.varint(plan.sizeBytes);
}

export function readFilePlan(reader: ByteReader): FilePlan {
  return { to: reader.varint(), key: reader.text(), format: readFileFormat(reader), sizeBytes: reader.varint() };
}

export function writeFileFields(writer: ByteWriter, command: FileCommand): void {
  writer.varint("scopeId" in command ? command.scopeId : command.streamId);
  switch (command.type) {
    case "set_files": {
      const { format, intervalMs = null } = command.change;
      writeFlag(writer, format !== undefined);
      if (format !== undefined) writeOptional(writer, format, writeFileFormat);
      writeOptional(writer, intervalMs, writeNumber);
      return;
    }
    case "flush_files":
      return;
    case "plan_file":
      writer.varint(command.from);
      writeFilePlan(writer, command.plan);
      return;
    case "finish_file":
      writer.varint(command.to);
      writer.varint(command.flushedIndex);
      return;
    case "fail_file":
      writer.text(command.reason);
  }
}

export function readFileFields(reader: ByteReader, type: FileCommand["type"]): FileCommand {
  const id = reader.varint();
  switch (type) {
    case "set_files": {
      const format = readFlag(reader) ? { format: readOptional(reader, readFileFormat) } : {};
      const intervalMs = readOptional(reader, readNumber);
      return { type, scopeId: id, change: { ...format, ...(intervalMs === null ? {} : { intervalMs }) } };
    }
    case "flush_files":
      return { type, scopeId: id };
    case "plan_file":
      return { type, streamId: id, from: reader.varint(), plan: readFilePlan(reader) };
    case "finish_file":
      return { type, streamId: id, to: reader.varint(), flushedIndex: reader.varint() };
    case "fail_file":
      return { type, streamId: id, reason: reader.text() };
  }
}
