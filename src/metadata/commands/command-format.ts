/**
 * The encoding of a command batch as the payload of one log row.
 *
 * | bytes | content |
 * | --- | --- |
 * | u8 | command version required to read the batch: the highest among its commands |
 * | varint | number of commands |
 * | ... | each command: u8 type number, then its fields (`field-format.ts`) in the order written below |
 * | u64 | checksum (`lib/checksum.ts`) of all preceding bytes |
 *
 * Type numbers are permanent. An unknown type throws `incompatible` and stops the node, because skipping the command would make
 * this node's state diverge from its peers'.
 */

import { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { CHECKSUM_BYTES, checksum64 } from "../../lib/checksum.ts";
import { PicoError } from "../../lib/errors.ts";
import type { Command } from "./command.ts";
import { COMMAND_VERSION, type Feature, versionOf } from "./features.ts";
import {
  invert,
  memberOf,
  readAddresses,
  readFlag,
  readFork,
  readList,
  readNumber,
  readOptional,
  readRegistration,
  readRetention,
  readRetentionChange,
  readSettings,
  readSummary,
  readText,
  readWalLocation,
  writeAddresses,
  writeFlag,
  writeFork,
  writeList,
  writeNumber,
  writeOptional,
  writeRegistration,
  writeRetention,
  writeRetentionChange,
  writeSettings,
  writeSummary,
  writeText,
  writeWalLocation,
} from "./field-format.ts";
import { readFileFields, writeFileFields } from "./file-command-format.ts";
import type { CommandOf } from "./outcome.ts";
import { readPayloadFields, writePayloadFields } from "./payload-commands.ts";
import { readTokenFields, writeTokenFields } from "./token-commands.ts";
import { readTopicFields, writeTopicFields } from "./topic-command-format.ts";

/** A create with retention is stored as a type of its own, so that every node can still read a create without. */
export type StoredType = Command["type"] | "create_stream_with_retention";

/** The feature that introduced each type. Types not listed are version 1. */
const FEATURES: Partial<Readonly<Record<StoredType, Feature>>> = {
  hold_removal: "gcHold",
  raise_ids: "restore",
  hand_over_stream: "handOver",
  create_stream_with_retention: "retention",
  set_retention: "retention",
  trim_for_retention: "retention",
  create_topic: "topics",
  grow_topic: "topics",
  configure_topic: "topics",
  mark_topic: "topics",
  request_reshape: "topics",
  skip_reshape: "topics",
  reshape: "topics",
  close_segment: "topics",
  remove_segment: "topics",
  note_payloads: "payloads",
  close_payloads: "payloads",
  mark_payloads_swept: "payloads",
  forget_payloads: "payloads",
  set_files: "files",
  flush_files: "files",
  plan_file: "files",
  finish_file: "files",
  fail_file: "files",
  issue_token: "tokens",
  revoke_token: "tokens",
  enable_kafka: "kafka",
  set_content_type: "contentTypeChange",
};

const TYPE_NUMBERS: Readonly<Record<StoredType, number>> = {
  register: 1,
  fence: 2,
  end: 3,
  resize: 4,
  remove_node: 5,
  reserve_ids: 6,
  hold_removal: 7,
  raise_ids: 8,
  enable_kafka: 9,
  create_stream: 16,
  delete_stream: 17,
  expire_stream: 18,
  trim_stream: 19,
  acquire_stream: 20,
  release_stream: 21,
  start_transfer: 23,
  finish_transfer: 24,
  hand_over_stream: 25,
  create_stream_with_retention: 26,
  set_retention: 27,
  trim_for_retention: 28,
  set_content_type: 29,
  prepare_objects: 32,
  commit: 33,
  compact: 34,
  destroy_objects: 35,
  remove_objects: 36,
  create_topic: 48,
  grow_topic: 49,
  configure_topic: 50,
  mark_topic: 51,
  request_reshape: 52,
  skip_reshape: 53,
  reshape: 54,
  close_segment: 55,
  remove_segment: 56,
  note_payloads: 80,
  close_payloads: 81,
  mark_payloads_swept: 82,
  forget_payloads: 83,
  set_files: 96,
  flush_files: 97,
  plan_file: 98,
  finish_file: 99,
  fail_file: 100,
  issue_token: 112,
  revoke_token: 113,
};
const TYPES = invert(TYPE_NUMBERS);

/** Upper bound on the bytes that a batch adds to those of its commands. */
export const BATCH_OVERHEAD_BYTES = 1 + 8 + CHECKSUM_BYTES;

export interface CommandBatch {
  readonly version: number;
  readonly commands: readonly Command[];
}

export function storedTypeOf(command: Command): StoredType {
  return command.type === "create_stream" && command.settings.retention !== undefined ? "create_stream_with_retention" : command.type;
}

/** The feature that every live node must support before the command may be proposed. Undefined if all versions know the command. */
export function featureOf(command: Command): Feature | undefined {
  return FEATURES[storedTypeOf(command)];
}

/** Encodes one command for `encodeBatch`. */
export function encodeCommand(command: Command): Uint8Array {
  const writer = new ByteWriter(128);
  writer.u8(TYPE_NUMBERS[storedTypeOf(command)]);
  writeFields(writer, command);
  return writer.copy();
}

/** Builds the payload of a log row from commands encoded by `encodeCommand`. */
export function encodeBatch(encoded: readonly Uint8Array[]): Uint8Array {
  const writer = new ByteWriter(1024);
  writer.u8(encoded.reduce((version, command) => Math.max(version, versionOfEncoded(command)), 1));
  writer.varint(encoded.length);
  for (const command of encoded) writer.bytes(command);
  writer.bigU64(checksum64(writer.written()));
  return writer.copy();
}

/** Throws `incompatible` (newer version or unknown type) or `corrupt`. `what` names the row in error messages. */
export function decodeBatch(payload: Uint8Array, what: string): CommandBatch {
  const reader = new ByteReader(payload, 0, Math.max(0, payload.length - CHECKSUM_BYTES), what);
  const stored = new ByteReader(payload, reader.end, payload.length, what).bigU64();
  if (stored !== checksum64(payload.subarray(0, reader.end))) {
    throw new PicoError("corrupt", `${what}: checksum does not match; the database is corrupt`, { where: what });
  }
  const version = reader.u8();
  if (version === 0 || version > COMMAND_VERSION) {
    throw new PicoError(
      "incompatible",
      `${what}: unsupported command version ${version} (this build reads up to ${COMMAND_VERSION}); upgrade PicoMQ`,
      {
        version,
      },
    );
  }
  const commands = readList(reader, (source) => readFields(source, memberOf(TYPES, source.u8(), `${what}: command type`)));
  reader.expectEnd();
  return { version, commands };
}

function versionOfEncoded(command: Uint8Array): number {
  const feature = FEATURES[memberOf(TYPES, command[0] ?? 0, "a command that was just encoded")];
  return feature === undefined ? 1 : versionOf(feature);
}

function writeFields(writer: ByteWriter, command: Command): void {
  switch (command.type) {
    case "register":
      writeRegistration(writer, command.node);
      writeAddresses(writer, command.addresses);
      writeWalLocation(writer, command.wal);
      writer.varint(command.slots);
      writer.varint(command.failoverTimeoutMs);
      writer.varint(command.commandVersion);
      writeOptional(writer, command.replaces, writeNumber);
      return;
    case "fence":
      writeRegistration(writer, command.victim);
      return;
    case "end":
      writeRegistration(writer, command.victim);
      writer.varint(command.lastNumber);
      writeOptional(writer, command.successor, writeRegistration);
      return;
    case "resize":
      writer.i32(command.nodeId);
      writer.varint(command.slots);
      return;
    case "remove_node":
      writer.i32(command.nodeId);
      return;
    case "reserve_ids":
    case "enable_kafka":
      return;
    case "hold_removal":
      writeOptional(writer, command.untilMs, writeNumber);
      return;
    case "raise_ids":
      writer.varint(command.nextStreamId);
      writer.varint(command.nextObjectId);
      return;
    case "create_stream":
      writer.varint(command.streamId);
      writer.text(command.name);
      writeSettings(writer, command.settings);
      writeFlag(writer, command.isClosed);
      writeOptional(writer, command.fork, writeFork);
      if (command.settings.retention !== undefined) writeRetention(writer, command.settings.retention);
      return;
    case "delete_stream":
    case "acquire_stream":
    case "finish_transfer":
      writer.varint(command.streamId);
      return;
    case "expire_stream":
      writer.varint(command.streamId);
      writer.varint(command.deadlineMs);
      return;
    case "trim_stream":
      writer.varint(command.streamId);
      writer.varint(command.startOffset);
      return;
    case "set_content_type":
      writer.varint(command.scopeId);
      writer.text(command.contentType);
      return;
    case "set_retention":
      writer.varint(command.streamId);
      writeRetentionChange(writer, command.change);
      return;
    case "trim_for_retention":
      writer.varint(command.streamId);
      writer.varint(command.startOffset);
      writeRetention(writer, command.retention);
      writeOptional(writer, command.olderThanMs, writeNumber);
      return;
    case "release_stream":
      writer.varint(command.streamId);
      writeOptional(writer, command.deadlineMs, writeNumber);
      writer.varint(command.walNumber);
      return;
    case "hand_over_stream":
      writer.varint(command.streamId);
      writeRegistration(writer, command.to);
      writer.varint(command.remainingMs);
      writer.varint(command.walNumber);
      return;
    case "start_transfer":
      writer.varint(command.streamId);
      writer.i32(command.toNodeId);
      writer.varint(command.deadlineMs);
      return;
    case "prepare_objects":
      writeList(writer, command.randoms, writeText);
      writer.varint(command.expiresAtMs);
      return;
    case "commit":
      writeRegistration(writer, command.wal);
      writer.varint(command.from);
      writer.varint(command.to);
      writeList(writer, command.objects, writeSummary);
      writeList(writer, command.closedStreams, writeNumber);
      return;
    case "compact":
      writeList(writer, command.inputs, writeNumber);
      writeList(writer, command.outputs, writeSummary);
      return;
    case "destroy_objects":
    case "remove_objects":
      writeList(writer, command.objectIds, writeNumber);
      return;
    case "note_payloads":
    case "close_payloads":
    case "mark_payloads_swept":
    case "forget_payloads":
      writePayloadFields(writer, command);
      return;
    case "issue_token":
    case "revoke_token":
      writeTokenFields(writer, command);
      return;
    case "set_files":
    case "flush_files":
    case "plan_file":
    case "finish_file":
    case "fail_file":
      writeFileFields(writer, command);
      return;
    default:
      writeTopicFields(writer, command);
  }
}

function readFields(reader: ByteReader, type: StoredType): Command {
  switch (type) {
    case "register":
      return {
        type,
        node: readRegistration(reader),
        addresses: readAddresses(reader),
        wal: readWalLocation(reader),
        slots: reader.varint(),
        failoverTimeoutMs: reader.varint(),
        commandVersion: reader.varint(),
        replaces: readOptional(reader, readNumber),
      };
    case "fence":
      return { type, victim: readRegistration(reader) };
    case "end":
      return { type, victim: readRegistration(reader), lastNumber: reader.varint(), successor: readOptional(reader, readRegistration) };
    case "resize":
      return { type, nodeId: reader.i32(), slots: reader.varint() };
    case "remove_node":
      return { type, nodeId: reader.i32() };
    case "reserve_ids":
    case "enable_kafka":
      return { type };
    case "hold_removal":
      return { type, untilMs: readOptional(reader, readNumber) };
    case "raise_ids":
      return { type, nextStreamId: reader.varint(), nextObjectId: reader.varint() };
    case "create_stream":
      return readCreate(reader);
    case "create_stream_with_retention": {
      const create = readCreate(reader);
      return { ...create, settings: { ...create.settings, retention: readRetention(reader) } };
    }
    case "delete_stream":
    case "acquire_stream":
    case "finish_transfer":
      return { type, streamId: reader.varint() };
    case "expire_stream":
      return { type, streamId: reader.varint(), deadlineMs: reader.varint() };
    case "trim_stream":
      return { type, streamId: reader.varint(), startOffset: reader.varint() };
    case "set_content_type":
      return { type, scopeId: reader.varint(), contentType: reader.text() };
    case "set_retention":
      return { type, streamId: reader.varint(), change: readRetentionChange(reader) };
    case "trim_for_retention":
      return {
        type,
        streamId: reader.varint(),
        startOffset: reader.varint(),
        retention: readRetention(reader),
        olderThanMs: readOptional(reader, readNumber),
      };
    case "release_stream":
      return { type, streamId: reader.varint(), deadlineMs: readOptional(reader, readNumber), walNumber: reader.varint() };
    case "hand_over_stream":
      return { type, streamId: reader.varint(), to: readRegistration(reader), remainingMs: reader.varint(), walNumber: reader.varint() };
    case "start_transfer":
      return { type, streamId: reader.varint(), toNodeId: reader.i32(), deadlineMs: reader.varint() };
    case "prepare_objects":
      return { type, randoms: readList(reader, readText), expiresAtMs: reader.varint() };
    case "commit":
      return {
        type,
        wal: readRegistration(reader),
        from: reader.varint(),
        to: reader.varint(),
        objects: readList(reader, readSummary),
        closedStreams: readList(reader, readNumber),
      };
    case "compact":
      return { type, inputs: readList(reader, readNumber), outputs: readList(reader, readSummary) };
    case "destroy_objects":
    case "remove_objects":
      return { type, objectIds: readList(reader, readNumber) };
    case "note_payloads":
    case "close_payloads":
    case "mark_payloads_swept":
    case "forget_payloads":
      return readPayloadFields(reader, type);
    case "issue_token":
    case "revoke_token":
      return readTokenFields(reader, type);
    case "set_files":
    case "flush_files":
    case "plan_file":
    case "finish_file":
    case "fail_file":
      return readFileFields(reader, type);
    default:
      return readTopicFields(reader, type);
  }
}

function readCreate(reader: ByteReader): CommandOf<"create_stream"> {
  return {
    type: "create_stream",
    streamId: reader.varint(),
    name: reader.text(),
    settings: readSettings(reader),
    isClosed: readFlag(reader),
    fork: readOptional(reader, readFork),
  };
}
