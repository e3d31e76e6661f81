/** The stored bytes of a change of the content type, and the change in a cluster. */
import { expect, test } from "bun:test";
import { newFileExport } from "../../../src/metadata/state/file-export.ts";
import { decodeRow, encodeRowValue } from "../../../src/metadata/state/state-format.ts";
import { append, entryOf, NodeGroup } from "../../services/ownership/node-group.ts";
import { settled } from "../../support/manual-clock.ts";

const UNTYPED = {
  name: "/s",
  contentType: "application/octet-stream",
  ttlSeconds: null,
  expiresAtMs: null,
  isClosed: false,
  fork: null,
  records: [],
};

test.each([
  [{}, "0001"],
  [{ files: newFileExport("parquet", 5) }, "01" + "010105000000000000" + "01"],
])("a stream whose type has changed has a row of version 5: %j", (extras, end) => {
  const settings = { contentType: "t", ttlSeconds: null, expiresAtMs: null };
  const ownership = { streamEpoch: 1, owner: null, deadlineMs: null, transfer: null };
  const state = { createdAtMs: 6, startOffset: 2, isClosed: false, fork: null, forkCount: 0, isDeleted: false, isRetyped: true } as const;
  const entry = { streamId: 7, name: "/", settings, ...ownership, ...state, ...extras };
  const hex = `05012f01740000060100000200000000000000${end}00`;
  expect(encodeRowValue({ kind: "stream", entry }).toHex()).toBe(hex);
  expect(decodeRow("s7", Uint8Array.fromHex(hex))).toEqual({ kind: "stream", entry });
});

test("of two concurrent changes, the second is a conflict", async () => {
  using group = new NodeGroup();
  const node = await group.start(1);
  await settled(node.streams.create(UNTYPED));
  const results = await settled(Promise.allSettled(["text/plain", "text/csv"].map((type) => node.topics.setContentType("/s", type))));
  expect(results).toMatchObject([{ status: "fulfilled" }, { reason: { code: "conflict" } }]);
  expect(entryOf(node, "/s").settings.contentType).toBe("text/plain");
});

test("the owner of a partition accepts the new type at once, and later partitions have it", async () => {
  using group = new NodeGroup();
  const owner = await group.start(1);
  const { topic } = await settled(
    owner.topics.create({ name: "/t", contentType: UNTYPED.contentType, retention: undefined, shape: { partitions: 2 } }),
  );
  const other = await group.start(2);
  await settled(owner.metadata.catchUp());
  const segments = () => [...other.metadata.view.topics.segmentsOf(topic.topicId)];
  const name = segments()[0]?.name ?? "";
  await append(owner, name, "a");
  await settled(other.topics.setContentType("/t", "text/plain"));
  expect(await append(owner, name, "b", { mimeType: "text/plain" })).toMatchObject({ nextOffset: 2 });
  await settled(other.topics.configure("/t", { retention: { ms: 60_000 }, scaling: {}, partitions: 3 }));
  expect(segments().map(({ settings }) => settings.contentType)).toEqual(["text/plain", "text/plain", "text/plain"]);
});
