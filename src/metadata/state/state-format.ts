/**
 * The encoding of the state as snapshot rows, with one key-value row per entry.
 *
 * | key | value, after u8 row version |
 * | --- | --- |
 * | `c` | counters |
 * | `n<node id>` | node |
 * | `r<node id>@<node epoch>` | registration |
 * | `s<stream id>` | stream |
 * | `o<object id>` | data object |
 * | `t<topic id>` | topic (`topic-format.ts`) |
 * | `p<scope id>` | payloads of a stream or topic |
 * | `k<token id, in hex>` | token |
 *
 * The value does not repeat what is in the key. The functions below define the field order; shared fields and permanent codes
 * are in `../commands/field-format.ts`. An unknown row version or key prefix throws `incompatible`.
 */

import { unreachable } from "../../lib/assert.ts";
import { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatRegistration, type RegistrationName } from "../../lib/identity/registration.ts";
import {
  invert,
  memberOf,
  readAddresses,
  readFlag,
  readFork,
  readList,
  readNumber,
  readOptional,
  readOutcome,
  readRegistration,
  readRetention,
  readSettings,
  readSummary,
  readWalLocation,
  writeAddresses,
  writeFlag,
  writeFork,
  writeList,
  writeNumber,
  writeOptional,
  writeOutcome,
  writeRegistration,
  writeRetention,
  writeSettings,
  writeSummary,
  writeWalLocation,
} from "../commands/field-format.ts";
import { withRetention } from "../commands/retention.ts";
import { readTokenDefinition, writeTokenDefinition } from "../commands/token-commands.ts";
import type { NodeEntry, ObjectEntry, RegistrationEntry, StreamEntry, TokenEntry } from "./entries.ts";
import { readFileExport, writeFileExport } from "./file-export.ts";
import type { PayloadScopeEntry } from "./payload-scope.ts";
import type { TopicEntry } from "./topic-entries.ts";
import { readSegmentDetails, readTopicEntry, writeSegmentDetails, writeTopicEntry } from "./topic-format.ts";

/** The latest version of each kind of row. A row is written in the lowest version that can represent it. */
const ROW_VERSIONS: Readonly<Record<StateRow["kind"], number>> = {
  counters: 2,
  node: 1,
  registration: 1,
  stream: 5,
  object: 1,
  topic: 1,
  payloads: 1,
  token: 1,
};

/** Cluster-wide values, stored in a single row. */
export interface Counters {
  /** First id of the next block of stream ids. */
  readonly nextStreamId: number;
  readonly nextObjectId: number;
  /** The highest command version in the log. A build that supports only lower versions can no longer register. */
  readonly commandVersion: number;
  /** Time of the last applied row. */
  readonly appliedAtMs: number;
  /** Database time at which the GC hold expires, or null if there is no hold. Stored only in version 2 rows. */
  readonly gcHeldUntilMs: number | null;
}

export type StateRow =
  | { readonly kind: "counters"; readonly entry: Counters }
  | { readonly kind: "node"; readonly entry: NodeEntry }
  | { readonly kind: "registration"; readonly entry: RegistrationEntry }
  | { readonly kind: "stream"; readonly entry: StreamEntry }
  | { readonly kind: "object"; readonly entry: ObjectEntry }
  | { readonly kind: "topic"; readonly entry: TopicEntry }
  | { readonly kind: "payloads"; readonly entry: PayloadScopeEntry }
  | { readonly kind: "token"; readonly entry: TokenEntry };

/** A parsed row key. */
export type RowName =
  | { readonly kind: "counters" }
  | { readonly kind: "node" | "stream" | "object" | "topic" | "payloads"; readonly id: number }
  | { readonly kind: "token"; readonly id: string }
  | { readonly kind: "registration"; readonly name: RegistrationName };

export const COUNTERS_KEY = "c";
export const nodeKey = (nodeId: number): string => `n${nodeId}`;
export const registrationKey = (name: RegistrationName): string => `r${formatRegistration(name)}`;
export const streamKey = (streamId: number): string => `s${streamId}`;
export const objectRowKey = (objectId: number): string => `o${objectId}`;
export const topicKey = (topicId: number): string => `t${topicId}`;
export const payloadScopeKey = (scopeId: number): string => `p${scopeId}`;
export const tokenKey = (id: string): string => `k${Buffer.from(id).toString("hex")}`;

const REGISTRATION_STATE_NUMBERS: Readonly<Record<RegistrationEntry["state"], number>> = { live: 1, fenced: 2, ended: 3 };
const REGISTRATION_STATES = invert(REGISTRATION_STATE_NUMBERS);
const OBJECT_STATE_NUMBERS: Readonly<Record<ObjectEntry["state"], number>> = { prepared: 1, live: 2, destroyed: 3 };
const OBJECT_STATES = invert(OBJECT_STATE_NUMBERS);

export function encodeRowValue(row: StateRow): Uint8Array {
  const writer = new ByteWriter(128);
  const version = lowestVersionOf(row);
  writer.u8(version);
  switch (row.kind) {
    case "counters":
      writeCounters(writer, row.entry);
      if (version >= 2) writeOptional(writer, row.entry.gcHeldUntilMs, writeNumber);
      break;
    case "node":
      writer.varint(row.entry.lastEpoch);
      writer.varint(row.entry.slots);
      writeFlag(writer, row.entry.isRemoved);
      break;
    case "registration":
      writeRegistrationEntry(writer, row.entry);
      break;
    case "stream":
      writeStreamEntry(writer, row.entry);
      break;
    case "object":
      writeObjectEntry(writer, row.entry);
      break;
    case "topic":
      writeTopicEntry(writer, row.entry);
      break;
    case "payloads":
      writer.varint(row.entry.lastPeriod);
      writer.varint(row.entry.closedBelow);
      writer.varint(row.entry.sweptBelow);
      break;
    case "token":
      writeTokenDefinition(writer, row.entry);
      writer.varint(row.entry.createdAtMs);
      break;
    default:
      unreachable(row);
  }
  return writer.copy();
}

/** With the lowest possible version, all nodes encode the same bytes, and older builds can still read them. */
function lowestVersionOf(row: StateRow): number {
  if (row.kind === "counters") return row.entry.gcHeldUntilMs === null ? 1 : 2;
  if (row.kind !== "stream") return 1;
  if (row.entry.isRetyped) return 5;
  if (row.entry.files !== undefined) return 4;
  if (row.entry.segment !== undefined) return 3;
  return row.entry.settings.retention === undefined ? 1 : 2;
}

/** Throws `incompatible` or `corrupt`, naming the row. */
export function decodeRow(key: string, value: Uint8Array): StateRow {
  const name = parseRowKey(key);
  const reader = new ByteReader(value, 0, value.length, `metadata row ${key}`);
  const version = reader.u8();
  const versionMax = ROW_VERSIONS[name.kind];
  if (version === 0 || version > versionMax) {
    throw new PicoError(
      "incompatible",
      `metadata row ${key} has unsupported version ${version} (this build reads up to ${versionMax}); upgrade PicoMQ`,
      { version },
    );
  }
  const row = readRow(reader, name, version);
  reader.expectEnd();
  return row;
}

function readRow(reader: ByteReader, name: RowName, version: number): StateRow {
  switch (name.kind) {
    case "counters":
      return { kind: "counters", entry: readCounters(reader, version) };
    case "node":
      return { kind: "node", entry: { nodeId: name.id, lastEpoch: reader.varint(), slots: reader.varint(), isRemoved: readFlag(reader) } };
    case "registration":
      return { kind: "registration", entry: readRegistrationEntry(reader, name.name) };
    case "stream":
      return { kind: "stream", entry: readStreamEntry(reader, name.id, version) };
    case "object":
      return { kind: "object", entry: readObjectEntry(reader, name.id) };
    case "topic":
      return { kind: "topic", entry: readTopicEntry(reader, name.id) };
    case "payloads":
      return {
        kind: "payloads",
        entry: { scopeId: name.id, lastPeriod: reader.varint(), closedBelow: reader.varint(), sweptBelow: reader.varint() },
      };
    case "token":
      return { kind: "token", entry: { ...readTokenDefinition(reader, name.id), createdAtMs: reader.varint() } };
    default:
      return unreachable(name);
  }
}

const KEY_FORM = /^(?:c|([nsotp])(-?\d{1,16})|r(-?\d{1,10})@(\d{1,16})|k((?:[0-9a-f]{2})+))$/;

/** Throws `incompatible` for an unknown kind of key. */
export function parseRowKey(key: string): RowName {
  const streamId = streamIdOfKey(key);
  if (streamId !== null) return { kind: "stream", id: streamId };
  const match = KEY_FORM.exec(key);
  if (match === null) {
    throw new PicoError("incompatible", `metadata row ${JSON.stringify(key)} is of an unknown kind; upgrade PicoMQ`, {
      key,
    });
  }
  const [, letter, id, nodeId, nodeEpoch, tokenId] = match;
  if (tokenId !== undefined) return { kind: "token", id: Buffer.from(tokenId, "hex").toString() };
  if (letter === undefined) {
    if (nodeId === undefined) return { kind: "counters" };
    return { kind: "registration", name: { nodeId: Number(nodeId), nodeEpoch: Number(nodeEpoch) } };
  }
  if (letter === "p") return { kind: "payloads", id: Number(id) };
  return { kind: letter === "n" ? "node" : letter === "s" ? "stream" : letter === "o" ? "object" : "topic", id: Number(id) };
}

/** A fast path for nearly all keys of a large snapshot. Returns null for any other. */
function streamIdOfKey(key: string): number | null {
  if (key[0] !== "s" || key.length < 2 || key.length > 16) return null;
  let id = 0;
  for (let at = 1; at < key.length; at++) {
    const digit = key.charCodeAt(at) - 0x30;
    if (digit < 0 || digit > 9) return null;
    id = id * 10 + digit;
  }
  return id;
}

function writeCounters(writer: ByteWriter, counters: Counters): void {
  writer.varint(counters.nextStreamId);
  writer.varint(counters.nextObjectId);
  writer.varint(counters.commandVersion);
  writer.varint(counters.appliedAtMs);
}

function readCounters(reader: ByteReader, version: number): Counters {
  return {
    nextStreamId: reader.varint(),
    nextObjectId: reader.varint(),
    commandVersion: reader.varint(),
    appliedAtMs: reader.varint(),
    gcHeldUntilMs: version >= 2 ? readOptional(reader, readNumber) : null,
  };
}

function writeRegistrationEntry(writer: ByteWriter, entry: RegistrationEntry): void {
  writer.u8(REGISTRATION_STATE_NUMBERS[entry.state]);
  writeAddresses(writer, entry.addresses);
  writeWalLocation(writer, entry.wal);
  writer.varint(entry.slots);
  writer.varint(entry.failoverTimeoutMs);
  writer.varint(entry.commandVersion);
  writer.varint(entry.registeredAtMs);
  writer.varint(entry.committedNumber);
  writeOptional(writer, entry.fencedNumber, writeNumber);
  writeOptional(writer, entry.endedAtMs, writeNumber);
  writeList(writer, entry.streamIdBlocks, writeNumber);
  writeOptional(writer, entry.successor, writeRegistration);
  writer.varint(entry.lastBatch);
  writeList(writer, entry.lastOutcomes, writeOutcome);
}

function readRegistrationEntry(reader: ByteReader, name: RegistrationName): RegistrationEntry {
  return {
    name,
    state: memberOf(REGISTRATION_STATES, reader.u8(), "registration state"),
    addresses: readAddresses(reader),
    wal: readWalLocation(reader),
    slots: reader.varint(),
    failoverTimeoutMs: reader.varint(),
    commandVersion: reader.varint(),
    registeredAtMs: reader.varint(),
    committedNumber: reader.varint(),
    fencedNumber: readOptional(reader, readNumber),
    endedAtMs: readOptional(reader, readNumber),
    streamIdBlocks: readList(reader, readNumber),
    successor: readOptional(reader, readRegistration),
    lastBatch: reader.varint(),
    lastOutcomes: readList(reader, readOutcome),
  };
}

function writeStreamEntry(writer: ByteWriter, entry: StreamEntry): void {
  writer.text(entry.name);
  writeSettings(writer, entry.settings);
  writer.varint(entry.createdAtMs);
  writer.varint(entry.streamEpoch);
  writeOptional(writer, entry.owner, writeRegistration);
  writeOptional(writer, entry.deadlineMs, writeNumber);
  writer.varint(entry.startOffset);
  writeFlag(writer, entry.isClosed);
  writeOptional(writer, entry.fork, writeFork);
  writer.varint(entry.forkCount);
  writeFlag(writer, entry.isDeleted);
  writeOptional(writer, entry.transfer, (target, transfer) => {
    target.i32(transfer.toNodeId);
    target.varint(transfer.deadlineMs);
  });
  const { retention = null } = entry.settings;
  if (entry.isRetyped) {
    writeOptional(writer, retention, writeRetention);
    writeOptional(writer, entry.segment ?? null, writeSegmentDetails);
    writeOptional(writer, entry.files ?? null, writeFileExport);
    writeFlag(writer, entry.isRetyped);
  } else if (entry.files !== undefined) {
    writeOptional(writer, retention, writeRetention);
    writeOptional(writer, entry.segment ?? null, writeSegmentDetails);
    writeFileExport(writer, entry.files);
  } else if (entry.segment !== undefined) {
    writeOptional(writer, retention, writeRetention);
    writeSegmentDetails(writer, entry.segment);
  } else if (retention !== null) writeRetention(writer, retention);
}

function readStreamEntry(reader: ByteReader, streamId: number, version: number): StreamEntry {
  const entry: StreamEntry = {
    streamId,
    name: reader.text(),
    settings: readSettings(reader),
    createdAtMs: reader.varint(),
    streamEpoch: reader.varint(),
    owner: readOptional(reader, readRegistration),
    deadlineMs: readOptional(reader, readNumber),
    startOffset: reader.varint(),
    isClosed: readFlag(reader),
    fork: readOptional(reader, readFork),
    forkCount: reader.varint(),
    isDeleted: readFlag(reader),
    transfer: readOptional(reader, (source) => ({ toNodeId: source.i32(), deadlineMs: source.varint() })),
  };
  if (version === 1) return entry;
  if (version === 2) return { ...entry, settings: withRetention(entry.settings, readRetention(reader)) };
  const settings = withRetention(entry.settings, readOptional(reader, readRetention) ?? undefined);
  if (version === 3) return { ...entry, settings, segment: readSegmentDetails(reader) };
  const segment = readOptional(reader, readSegmentDetails);
  const files = version === 4 ? readFileExport(reader) : readOptional(reader, readFileExport);
  const isRetyped = version >= 5 && readFlag(reader);
  return {
    ...entry,
    settings,
    ...(segment === null ? {} : { segment }),
    ...(files === null ? {} : { files }),
    ...(isRetyped ? { isRetyped } : {}),
  };
}

function writeObjectEntry(writer: ByteWriter, entry: ObjectEntry): void {
  writer.text(entry.random);
  writer.u8(OBJECT_STATE_NUMBERS[entry.state]);
  writeRegistration(writer, entry.preparedBy);
  writer.varint(entry.preparedUntilMs);
  writeOptional(writer, entry.summary, writeSummary);
  writeOptional(writer, entry.liveIndex, writeNumber);
  writeOptional(writer, entry.destroyedIndex, writeNumber);
  writeOptional(writer, entry.destroyedAtMs, writeNumber);
}

function readObjectEntry(reader: ByteReader, objectId: number): ObjectEntry {
  return {
    objectId,
    random: reader.text(),
    state: memberOf(OBJECT_STATES, reader.u8(), "object state"),
    preparedBy: readRegistration(reader),
    preparedUntilMs: reader.varint(),
    summary: readOptional(reader, readSummary),
    liveIndex: readOptional(reader, readNumber),
    destroyedIndex: readOptional(reader, readNumber),
    destroyedAtMs: readOptional(reader, readNumber),
  };
}
