/** The fields of the topic commands, in the order written below. `command-format.ts` has their type numbers. */
import { unreachable } from "../../lib/assert.ts";
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import {
  readFlag,
  readList,
  readNumber,
  readOptional,
  readRegistration,
  readRetention,
  readRetentionChange,
  writeFlag,
  writeList,
  writeNumber,
  writeOptional,
  writeRegistration,
  writeRetention,
  writeRetentionChange,
} from "./field-format.ts";
import {
  type NewChild,
  type Placement,
  type ReshapeAction,
  SCALING_MEMBERS,
  type Scaling,
  type SealedParent,
  type TopicCommand,
} from "./topic-commands.ts";

export function writeTopicFields(writer: ByteWriter, command: TopicCommand): void {
  switch (command.type) {
    case "create_topic":
      writer.text(command.name);
      writer.text(command.contentType);
      writeOptional(writer, command.retention, writeRetention);
      writeOptional(writer, command.scaling, writeScaling);
      writeList(writer, command.segments, writePlacement);
      return;
    case "grow_topic":
      writer.varint(command.topicId);
      writer.varint(command.fromCount);
      writeList(writer, command.added, writePlacement);
      return;
    case "configure_topic":
      writer.varint(command.topicId);
      writeRetentionChange(writer, command.retention);
      for (const member of SCALING_MEMBERS) writeOptional(writer, command.scaling[member] ?? null, writeNumber);
      return;
    case "mark_topic":
      writer.varint(command.topicId);
      writeFlag(writer, command.mark === "delete");
      return;
    case "request_reshape":
      writeList(writer, command.streamIds, writeNumber);
      writer.text(command.reason);
      writeFlag(writer, command.isManual);
      writer.varint(command.deadlineMs);
      return;
    case "skip_reshape":
      writeAction(writer, command.action);
      writeList(writer, command.streamIds, writeNumber);
      writer.text(command.reason);
      return;
    case "reshape":
      writeList(writer, command.parents, writeParent);
      writeList(writer, command.children, writeChild);
      writer.text(command.reason);
      return;
    case "close_segment":
    case "remove_segment":
      writer.varint(command.streamId);
      return;
    default:
      unreachable(command);
  }
}

export function readTopicFields(reader: ByteReader, type: TopicCommand["type"]): TopicCommand {
  switch (type) {
    case "create_topic":
      return {
        type,
        name: reader.text(),
        contentType: reader.text(),
        retention: readOptional(reader, readRetention),
        scaling: readOptional(reader, readScaling),
        segments: readList(reader, readPlacement),
      };
    case "grow_topic":
      return { type, topicId: reader.varint(), fromCount: reader.varint(), added: readList(reader, readPlacement) };
    case "configure_topic":
      return { type, topicId: reader.varint(), retention: readRetentionChange(reader), scaling: readScalingChange(reader) };
    case "mark_topic":
      return { type, topicId: reader.varint(), mark: readFlag(reader) ? "delete" : "close" };
    case "request_reshape":
      return {
        type,
        streamIds: readList(reader, readNumber),
        reason: reader.text(),
        isManual: readFlag(reader),
        deadlineMs: reader.varint(),
      };
    case "skip_reshape":
      return { type, action: readAction(reader), streamIds: readList(reader, readNumber), reason: reader.text() };
    case "reshape":
      return { type, parents: readList(reader, readParent), children: readList(reader, readChild), reason: reader.text() };
    case "close_segment":
    case "remove_segment":
      return { type, streamId: reader.varint() };
    default:
      return unreachable(type);
  }
}

export function writeScaling(writer: ByteWriter, scaling: Scaling): void {
  for (const member of SCALING_MEMBERS) writer.varint(scaling[member]);
}

export function readScaling(reader: ByteReader): Scaling {
  return {
    minSegments: reader.varint(),
    maxSegments: reader.varint(),
    splitRecordsPerSec: reader.varint(),
    splitBytesPerSec: reader.varint(),
    splitAfterMs: reader.varint(),
    mergeAfterMs: reader.varint(),
  };
}

export function writeAction(writer: ByteWriter, action: ReshapeAction): void {
  writeFlag(writer, action === "merge");
}

export function readAction(reader: ByteReader): ReshapeAction {
  return readFlag(reader) ? "merge" : "split";
}

function readScalingChange(reader: ByteReader): Partial<Scaling> {
  const change: { -readonly [Member in keyof Scaling]?: number } = {};
  for (const member of SCALING_MEMBERS) {
    const value = readOptional(reader, readNumber);
    if (value !== null) change[member] = value;
  }
  return change;
}

function writePlacement(writer: ByteWriter, { streamId, owner }: Placement): void {
  writer.varint(streamId);
  writeRegistration(writer, owner);
}

function readPlacement(reader: ByteReader): Placement {
  return { streamId: reader.varint(), owner: readRegistration(reader) };
}

function writeParent(writer: ByteWriter, { streamId, finalOffset, lastTimestampMs }: SealedParent): void {
  for (const value of [streamId, finalOffset, lastTimestampMs]) writer.varint(value);
}

function readParent(reader: ByteReader): SealedParent {
  return { streamId: reader.varint(), finalOffset: reader.varint(), lastTimestampMs: reader.varint() };
}

function writeChild(writer: ByteWriter, { streamId, lo, hi }: NewChild): void {
  for (const value of [streamId, lo, hi]) writer.varint(value);
}

function readChild(reader: ByteReader): NewChild {
  return { streamId: reader.varint(), lo: reader.varint(), hi: reader.varint() };
}
