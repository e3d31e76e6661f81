/** Parses the headers and parameters that concern topics. Both protocols have them, under their own header names. */

import { PARTITIONS_MAX, TOPIC_SEGMENTS_MAX } from "../domain/limits.ts";
import { PicoError } from "../lib/errors.ts";
import type { QueryParameters } from "./query.ts";
import { invalidField, titleCase } from "./schema-check.ts";

export interface ShapeHeaderNames {
  readonly partitions: string;
  readonly segments: string;
}

type Headers = Readonly<Record<string, string | undefined>>;
type Shape = { readonly partitions: number } | { readonly minSegments: number; readonly maxSegments: number };

/** One segment or partition, as a query names it. */
export interface SegmentSelector {
  readonly parameter: "partition" | "segment";
  readonly id: number;
}

/** With `true`, each part in the response to an append lists which of the records it has. */
export const INDEXES_PARAMETER = "indexes";
/** With `true`, the append's `expectedPartitions` is a guess, which the node replaces. */
export const GUESSED_PARAMETER = "partitionsGuessed";

const NUMBER = /^(?:0|[1-9]\d{0,14})$/;
const SEGMENT_RANGE = /^([1-9]\d{0,8})(?:\.\.([1-9]\d{0,8}))?$/;

/** Returns null if the request asks for a plain stream. */
export function readShape(headers: Headers, names: ShapeHeaderNames): Shape | null {
  const partitions = readPartitionCount(headers, names);
  const segments = headers[names.segments];
  if (!segments) return partitions === null || partitions === 1 ? null : { partitions };
  if (partitions !== null) {
    const both = `${titleCase(names.partitions)} and ${titleCase(names.segments)}`;
    throw new PicoError("bad_request", `headers ${both} are mutually exclusive; send only one`, { what: names.segments });
  }
  const [, min = "0", max = min] = SEGMENT_RANGE.exec(segments) ?? [];
  const [minSegments, maxSegments] = [Number(min), Number(max)];
  if (minSegments >= 1 && minSegments <= maxSegments && maxSegments <= TOPIC_SEGMENTS_MAX) return { minSegments, maxSegments };
  const expected = `a range such as 1..64, or one number, from 1 to ${TOPIC_SEGMENTS_MAX} and with the minimum first`;
  throw invalidField("header", names.segments, expected, segments);
}

export function readPartitionCount(headers: Headers, names: ShapeHeaderNames): number | null {
  const text = headers[names.partitions];
  return text ? parsePartitionCount("header", names.partitions, text) : null;
}

export function parsePartitionCount(place: "header" | "parameter", name: string, text: string): number {
  if (NUMBER.test(text) && Number(text) >= 1 && Number(text) <= PARTITIONS_MAX) return Number(text);
  throw invalidField(place, name, `a whole number from 1 to ${PARTITIONS_MAX}`, text);
}

/** Returns null if the query names no segment. */
export function readSelector(query: QueryParameters): SegmentSelector | null {
  const [partition, segment] = [query.get("partition"), query.get("segment")];
  if (partition && segment) {
    throw new PicoError("bad_request", "parameters partition and segment are mutually exclusive; send only one", { what: "segment" });
  }
  const parameter = partition ? "partition" : "segment";
  const text = partition || segment;
  if (!text) return null;
  if (!NUMBER.test(text)) throw invalidField("parameter", parameter, "a whole number from 0 on, in plain digits", text);
  return { parameter, id: Number(text) };
}

/** A plain stream counts as a topic with one partition. Throws `bad_request` if the query names another. */
export function checkStreamSelector(name: string, query: QueryParameters): void {
  const selector = readSelector(query);
  if (selector === null || selector.id === 0) return;
  const { parameter, id } = selector;
  throw new PicoError("bad_request", `${name} is not a topic, so it has no ${parameter} ${id}; leave the parameter out`, {
    what: parameter,
  });
}
