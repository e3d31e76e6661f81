import { expect, test } from "bun:test";
import { MemoryObjectStore } from "../../../../src/io/storage/memory-object-store.ts";
import { listAll } from "../../../../src/io/storage/object-store.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { ReadThroughStore } from "../../../../src/node/ops/open/read-through-store.ts";
import { describeObjectStore } from "../../../io/storage/object-store-contract.ts";

/** Each object of the backup holds its own key. */
function storeOver(...keys: string[]): ReadThroughStore {
  const sizes = new Map(keys.map((key) => [key, key.length]));
  const backup = { description: "mem://backup", atMs: 0, sizes, remedy: "", read: async (key: string) => Buffer.from(key) };
  return new ReadThroughStore(backup, new MemoryObjectStore(systemClock));
}

describeObjectStore("read-through", async () => {
  const store = storeOver();
  return { store, twin: store, dispose: () => store.close() };
});

test("the backup's objects cannot be replaced, are listed among the others, and are hidden by a delete", async () => {
  const store = storeOver("a/5", "a/1", "a/2", "b/1");
  for (const key of ["a/3", "a/4", "a/6"]) await store.create(key, Buffer.from("own"));
  expect(await store.create("a/1", Buffer.from("other"))).toBe("exists");
  expect(await store.read("a/1")).toEqual(Buffer.from("a/1"));
  const list = (pageSize: number) => Array.fromAsync(listAll(store, "a/", pageSize), ({ key }) => key);
  for (const pageSize of [1, 2, 6]) expect(await list(pageSize)).toEqual(["a/1", "a/2", "a/3", "a/4", "a/5", "a/6"]);

  await store.delete(["a/1", "a/3"]);
  expect([await store.read("a/1"), await store.size("a/1")]).toEqual([null, null]);
  expect(await list(2)).toEqual(["a/2", "a/4", "a/5", "a/6"]);
});
