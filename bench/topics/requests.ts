/** The requests that the topic benchmarks send. None is retried: each throws unless it succeeds. */
import type { NewRecord } from "../../src/engine/records/record.ts";
import type { Scaling } from "../../src/metadata/commands/topic-commands.ts";
import { PICO_BINARY_BATCH_TYPE } from "../../src/wire/header-names.ts";
import { encodePicoNewRecord, joinPicoBinaryAppend } from "../../src/wire/pico-binary-batch.ts";
import type { SegmentLayout, TopicLayout } from "../../src/wire/schemas/topic-layout.ts";
import { fetchJson } from "../lib/local-cluster.ts";

const RECORD_BYTES = 100;
const encoder = new TextEncoder();

/** `segments` is a range such as `1..64`, or null for a plain stream. */
export async function create(origin: string, name: string, segments: string | null): Promise<void> {
  const headers = { "content-type": "text/plain", ...(segments === null ? {} : { "pico-segments": segments }) };
  await send(origin + name, { method: "PUT", headers });
}

export async function configure(origin: string, name: string, scaling: Partial<Scaling>): Promise<void> {
  await fetchJson(`${origin}/_streams${name}`, jsonRequest("PATCH", scaling));
}

export function describe(origin: string, name: string): Promise<TopicLayout> {
  return fetchJson(`${origin}/_sys/topics${name}?state=active`);
}

/** Resolves with the new layout. */
export function reshape(origin: string, name: string, change: { split: number } | { merge: number[] }): Promise<TopicLayout> {
  return fetchJson(`${origin}/_sys/topics${name}`, jsonRequest("POST", change));
}

/** In range order. */
export function activeSegments({ segments }: TopicLayout): SegmentLayout[] {
  return segments.filter(({ state }) => state === "active").sort((left, right) => (left.lo ?? 0) - (right.lo ?? 0));
}

/** The body is `text`, padded to 100 B. */
export function keyedRecord(key: string, text = ""): NewRecord {
  return { key: encoder.encode(key), headers: [], body: encoder.encode(text.padEnd(RECORD_BYTES)) };
}

export function encodeBatch(records: readonly NewRecord[]): Uint8Array<ArrayBuffer> {
  return joinPicoBinaryAppend(records.map(encodePicoNewRecord));
}

export async function appendBatch(url: string, body: Uint8Array<ArrayBuffer>): Promise<void> {
  await send(url, { method: "POST", headers: { "content-type": PICO_BINARY_BATCH_TYPE }, body });
}

export function jsonRequest(method: string, body: object): RequestInit {
  return { method, headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
}

async function send(url: string, init: RequestInit): Promise<void> {
  const response = await fetch(url, init);
  const text = await response.text();
  if (!response.ok) throw new Error(`${init.method} ${url} returned ${response.status}: ${text.slice(0, 200)}`);
}
