import { expect, test } from "bun:test";
import { MemoryObjectStore } from "../../src/io/storage/memory-object-store.ts";
import { append, bodies, create, NodeGroup } from "../services/ownership/node-group.ts";
import { holdUpload } from "../support/held-upload.ts";
import { quiet, settled } from "../support/manual-clock.ts";

test("a stopping node accepts appends during its final upload, and its successor serves all of them", async () => {
  using group = new NodeGroup((clock) => new MemoryObjectStore(clock));
  const node = await group.start(1);
  const other = await group.start(2);
  await create(node, "/a");
  await append(node, "/a", "before");
  const upload = holdUpload(group.store);
  const stopped = node.stop();
  await group.clock.advance(100);
  await settled(upload.begun);
  expect(await append(node, "/a", "meanwhile")).toMatchObject({ startOffset: 1 });
  upload.letGo();
  await quiet();
  await settled(stopped);
  await group.clock.advance(1000);
  expect(await bodies(other, "/a")).toEqual(["before", "meanwhile"]);
});
