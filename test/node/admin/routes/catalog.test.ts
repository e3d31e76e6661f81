import { afterAll, beforeAll, expect, test } from "bun:test";
import type { CatalogResponse } from "../../../../src/node/admin/schemas/catalog.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

let node: MemoryNode;
beforeAll(async () => {
  node = await MemoryNode.start();
  for (const name of ["/käse/1", "/käse/2", "/z"]) await fetch(node.pico + name, { method: "PUT", body: "one record" });
});
afterAll(() => node[Symbol.asyncDispose]());

async function read(query: string): Promise<typeof CatalogResponse.static> {
  return (await (await fetch(`${node.admin}/admin/catalog?${query}`)).json()) as typeof CatalogResponse.static;
}

test("a cursor continues after a folder", async () => {
  const first = await read("folders=true&limit=1");
  expect(first.items).toEqual([{ kind: "folder", name: "/käse/", count: 2 }]);
  expect(await read(`folders=true&cursor=${first.next}`)).toMatchObject({
    items: [{ kind: "stream", name: "/z", records: 1 }],
    next: null,
  });
});

test("a search ignores case", async () => {
  expect((await read("search=ÄSE/2")).items).toMatchObject([{ name: "/käse/2" }]);
});

test.each(["limit=0", "limit=101", "folders=yes", "cursor=x"])("%s gets 400, and the error names the parameter", async (query) => {
  const response = await fetch(`${node.admin}/admin/catalog?${query}`);
  expect(response.status).toBe(400);
  expect(await response.text()).toContain(query.split("=")[0] ?? "");
});
