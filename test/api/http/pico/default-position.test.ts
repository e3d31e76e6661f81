import { expect, test } from "bun:test";
import { MemoryNode } from "../../../support/memory-node.ts";

test.each([
  ["starts at the oldest record of a stream with retention", { "pico-retention-ms": "86400000" }, 200],
  ["reports the trimmed records of any other stream", {}, 410],
])("a read without a position %s", async (_, headers, status) => {
  await using node = await MemoryNode.start();
  const url = `${node.pico}/s`;
  await fetch(url, { method: "PUT", headers, body: "old" });
  await fetch(url, { method: "POST", body: "new" });
  await fetch(url, { method: "POST", headers: { "pico-trim-seq": "1" } });
  const response = await fetch(`${url}?format=raw`);
  expect([response.status, (await response.text()) === "new"]).toEqual([status, status === 200]);
  expect((await fetch(`${url}?seq=0`)).status).toBe(410);
});
