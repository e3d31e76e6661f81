/** Helpers for tests of compaction on a `NodeGroup`. A record is written `key=value`, and a tombstone `key=`. */
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import type { Retention } from "../../../../src/metadata/commands/retention.ts";
import type { OptionsChange, StreamOptions } from "../../../../src/metadata/commands/stream-options.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import type { ReadPage } from "../../../../src/services/streams/stream-service.ts";
import { settled } from "../../../support/manual-clock.ts";
import { append, entryOf, type NodeGroup } from "../../ownership/node-group.ts";

export const NAME = "/kv";

export function keyed(text: string): NewRecord {
  const [key = "", value = ""] = text.split("=");
  return { key: Buffer.from(key), headers: [], body: value === "" ? null : Buffer.from(value) };
}

export function createCompacted(node: NodeCore, options: StreamOptions = {}, name = NAME, retention?: Retention) {
  const request = { name, contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null, records: [] };
  return settled(node.streams.create({ ...request, retention, options: { compact: true, ...options } }));
}

export function setOptions(node: NodeCore, options: OptionsChange, name = NAME) {
  return settled(node.topics.setOptions(name, { options, retention: {} }));
}

/** `records` are separated by spaces. */
export function put(node: NodeCore, records: string, name = NAME) {
  return append(node, name, "", { records: records.split(" ").map(keyed) });
}

export function upload(node: NodeCore): Promise<void> {
  return settled(node.engine.uploadNow());
}

/** Uploads, and waits until the base reaches the offset. */
export async function cleanedTo(group: NodeGroup, node: NodeCore, endOffset: number, name = NAME): Promise<void> {
  await upload(node);
  await group.until(`${name} is cleaned up to ${endOffset}`, () => entryOf(node, name).base?.endOffset === endOffset);
}

/** Returns words such as `3:key=value`. */
export function textOf({ slices }: Pick<ReadPage, "slices">): string {
  const words: string[] = [];
  for (const { batch, from, to } of slices) {
    const cursor = batch.cursorAt(from);
    do {
      const { offset, key, body } = cursor.record();
      words.push(`${offset}:${Buffer.from(key ?? [])}=${Buffer.from(body ?? [])}`);
    } while (cursor.offset + 1 < to && cursor.next());
  }
  return words.join(" ");
}

export async function contents(node: NodeCore, name = NAME): Promise<string> {
  return textOf(
    await settled(Promise.resolve().then(() => node.streams.read({ name, from: "start", recordsMax: 0, bytesMax: 4_000_000 }))),
  );
}
