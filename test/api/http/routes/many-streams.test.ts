import { expect, test } from "bun:test";
import { ByteWriter } from "../../../../src/lib/bytes.ts";
import { MANY_APPENDS_PATH, MANY_APPENDS_VERSION, writeAppendEntry } from "../../../../src/wire/many-streams.ts";
import { encodePicoNewRecord } from "../../../../src/wire/pico-binary-batch.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { record } from "../../../support/test-node.ts";

test("each entry is stored or declined by itself", async () => {
  await using node = await MemoryNode.start();
  await fetch(`${node.pico}/a`, { method: "PUT", body: "first" });
  const out = new ByteWriter();
  out.u8(MANY_APPENDS_VERSION);
  const send = async () => (await fetch(node.pico + MANY_APPENDS_PATH, { method: "POST", body: out.copy() })).json();
  expect(await send()).toEqual([]);
  for (const path of ["/missing", "/a"]) writeAppendEntry(out, path, [encodePicoNewRecord(record("x"))], {});
  expect(await send()).toEqual([{ declined: true }, [1, 2, expect.any(Number), false, null]]);
}, 60_000);
