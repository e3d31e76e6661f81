import { expect, spyOn, test } from "bun:test";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { TestNode } from "../../support/test-node.ts";

test("a read of one stored record fetches one block, whatever its byte limit", async () => {
  const first = await new TestNode({ settings: { logCacheBytes: 0 } }).start(1);
  const records = Array.from({ length: 1000 }, () => ({ key: null, headers: [], body: crypto.getRandomValues(new Uint8Array(KIB)) }));
  await first.create("/a", { records });
  await first.engine.uploadNow();
  const node = await first.restart();
  const read = (from: number) => node.streams.read({ name: "/a", from, recordsMax: 1, bytesMax: MIB });
  await read(0);
  const gets = spyOn(node.store, "read");
  expect((await read(300)).next).toBe(301);
  const fetched = (await Promise.all(gets.mock.results.map(({ value }) => value))) as Uint8Array[];
  expect(Buffer.concat(fetched).length).toBeWithin(KIB, 64 * KIB + 1);
  node.kill();
});
