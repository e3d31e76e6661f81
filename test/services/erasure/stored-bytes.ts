/** Helpers for tests of erasures on a `NodeGroup` with a `FaultyStore`. A record is written `key=value`. */
import { inlineCodec } from "../../../src/engine/objects/block-codec.ts";
import { ObjectScan } from "../../../src/engine/objects/object-scan.ts";
import { tableExportOf } from "../../../src/metadata/apply/table-scope.ts";
import { objectKey } from "../../../src/metadata/state/entries.ts";
import { FaultyStore } from "../../support/faulty-store.ts";
import { settled } from "../../support/manual-clock.ts";
import { NodeGroup } from "../ownership/node-group.ts";

const LIMIT_MS = 300_000;

export function newGroup() {
  return new NodeGroup((clock) => new FaultyStore(clock));
}

export function erase(node, name, ...keys) {
  return settled(
    node.erasures.start(
      name,
      keys.map((key) => Buffer.from(key)),
    ),
  );
}

export function statusOf(node, name, requestId?: number) {
  const { view } = node.metadata;
  return node.erasures.statusInView(view.topics.byName(name)?.topicId ?? view.streamByName(name).streamId, requestId);
}

export function erasureOf(node, name) {
  return tableExportOf(node.metadata.view, node.metadata.view.streamByName(name).streamId).erasure;
}

export function reach(group, node, name, milestone) {
  return reachWith(group, node, name, {}, milestone);
}

/** Follows one request. */
export function reachWith(group, node, name, { requestId }, milestone) {
  return group.until(`${name} is ${milestone}`, () => [milestone, "gone"].includes(statusOf(node, name, requestId)?.milestone), LIMIT_MS);
}

/** Returns the keys of the objects that have the text, also in a compressed block. */
export async function holdersOf({ store }, node, text) {
  const entries = new Map(Array.from(node.metadata.view.objects(), (entry) => [objectKey("c", entry), entry]));
  const holders = [];
  for (const key of await store.keys()) {
    const entry = entries.get(key);
    const parts = [await store.inner.read(key), ...(entry?.summary ? await batchesOf(store.inner, entry) : [])];
    if (parts.some((bytes) => Buffer.from(bytes).includes(text))) holders.push(key);
  }
  return holders;
}

async function batchesOf(store, entry) {
  const deps = { store, clusterId: "c", codec: inlineCodec, idle: (wait) => wait, onRead() {} };
  const { records } = await ObjectScan.open(deps, entry, 1_000_000);
  const batches = [];
  while (records.streamId !== null) {
    await records.open();
    const { bytes, start, end } = records.batch();
    batches.push(bytes.slice(start, end));
    records.next();
  }
  return batches;
}
