/** The fields of a topic's snapshot row, and those that a segment adds to its stream's row, in the order written below. */
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import {
  invert,
  memberOf,
  readFlag,
  readList,
  readNumber,
  readOptional,
  readRetention,
  readSettings,
  writeFlag,
  writeList,
  writeNumber,
  writeOptional,
  writeRetention,
  writeSettings,
} from "../commands/field-format.ts";
import { withRetention } from "../commands/retention.ts";
import { readAction, readScaling, writeAction, writeScaling } from "../commands/topic-command-format.ts";
import type { ReshapeDecision, ReshapeRequest, SegmentDetails, SegmentSeal, TopicEntry } from "./topic-entries.ts";

const STATUS_NUMBERS: Readonly<Record<TopicEntry["status"], number>> = { open: 1, closing: 2, closed: 3, deleting: 4 };
const STATUSES = invert(STATUS_NUMBERS);

export function writeTopicEntry(writer: ByteWriter, entry: TopicEntry): void {
  writer.text(entry.name);
  writeSettings(writer, entry.settings);
  writeOptional(writer, entry.settings.retention ?? null, writeRetention);
  writeOptional(writer, entry.scaling, writeScaling);
  writer.varint(entry.createdAtMs);
  writer.varint(entry.version);
  writeList(writer, entry.active, writeNumber);
  writer.varint(entry.nextSegmentId);
  writer.varint(entry.removedRecords);
  writer.u8(STATUS_NUMBERS[entry.status]);
  writeList(writer, entry.decisions, writeDecision);
}

export function readTopicEntry(reader: ByteReader, topicId: number): TopicEntry {
  return {
    topicId,
    name: reader.text(),
    settings: withRetention(readSettings(reader), readOptional(reader, readRetention) ?? undefined),
    scaling: readOptional(reader, readScaling),
    createdAtMs: reader.varint(),
    version: reader.varint(),
    active: readList(reader, readNumber),
    nextSegmentId: reader.varint(),
    removedRecords: reader.varint(),
    status: memberOf(STATUSES, reader.u8(), "topic status"),
    decisions: readList(reader, readDecision),
  };
}

export function writeSegmentDetails(writer: ByteWriter, segment: SegmentDetails): void {
  for (const value of [segment.topicId, segment.segmentId, segment.lo, segment.hi]) writer.varint(value);
  writeList(writer, segment.parents, writeNumber);
  writer.varint(segment.addedIndex);
  writer.text(segment.reason);
  writeOptional(writer, segment.seal, writeSeal);
  writeOptional(writer, segment.request, writeRequest);
  writeOptional(writer, segment.skippedAtMs, writeNumber);
}

export function readSegmentDetails(reader: ByteReader): SegmentDetails {
  return {
    topicId: reader.varint(),
    segmentId: reader.varint(),
    lo: reader.varint(),
    hi: reader.varint(),
    parents: readList(reader, readNumber),
    addedIndex: reader.varint(),
    reason: reader.text(),
    seal: readOptional(reader, readSeal),
    request: readOptional(reader, readRequest),
    skippedAtMs: readOptional(reader, readNumber),
  };
}

function writeDecision(writer: ByteWriter, decision: ReshapeDecision): void {
  writer.varint(decision.atMs);
  writeAction(writer, decision.action);
  writeList(writer, decision.segments, writeNumber);
  writeList(writer, decision.children, writeNumber);
  writer.text(decision.reason);
}

function readDecision(reader: ByteReader): ReshapeDecision {
  return {
    atMs: reader.varint(),
    action: readAction(reader),
    segments: readList(reader, readNumber),
    children: readList(reader, readNumber),
    reason: reader.text(),
  };
}

function writeSeal(writer: ByteWriter, seal: SegmentSeal): void {
  for (const value of [seal.atMs, seal.finalOffset, seal.lastTimestampMs]) writer.varint(value);
  writeList(writer, seal.children, writeNumber);
}

function readSeal(reader: ByteReader): SegmentSeal {
  return { atMs: reader.varint(), finalOffset: reader.varint(), lastTimestampMs: reader.varint(), children: readList(reader, readNumber) };
}

function writeRequest(writer: ByteWriter, request: ReshapeRequest): void {
  writeList(writer, request.streamIds, writeNumber);
  writer.text(request.reason);
  writeFlag(writer, request.isManual);
  writer.varint(request.deadlineMs);
}

function readRequest(reader: ByteReader): ReshapeRequest {
  return { streamIds: readList(reader, readNumber), reason: reader.text(), isManual: readFlag(reader), deadlineMs: reader.varint() };
}
