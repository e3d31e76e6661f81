/** Who is shown a hot key, on a node with auth. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { AUTH, issue, ok, ROOT } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

const KEY = new Uint8Array([0xff, 0x00, 0x3c]);

test("a binary hot key is named only on request, and only to a token that may read the topic's records", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  await ok(ROOT, `${node.pico}/fleet`, { method: "PUT", headers: { "pico-segments": "1..1" } });
  await ok(ROOT, `${node.pico}/_streams/fleet`, { method: "PATCH", body: { splitRecordsPerSec: 1 } });
  const tokenWith = (ops: ("view" | "head" | "append")[]) => issue(node, { ops, streams: [{ exact: "/fleet" }], audiences: ["pico"] });
  const [reader, producer] = [await tokenWith(["view"]), await tokenWith(["head", "append"])];
  const hotKeysFor = async (token: string, query = "?hotKeys=true") => (await ok(token, `${node.pico}/_sys/topics/fleet${query}`)).hotKeys;
  const body = { records: Array(50).fill({ key_b64: KEY.toBase64(), body: "x" }) };
  const headers = { "content-type": "application/vnd.picomq.batch+json" };

  const seenAfterAppend = async <Seen>(read: () => Promise<Seen>) => {
    await ok(producer, `${node.pico}/fleet`, { method: "POST", headers, body });
    return read();
  };
  await eventually("the key is named", async () => (await seenAfterAppend(() => hotKeysFor(reader)))[0]?.key_b64 === KEY.toBase64());
  expect(await seenAfterAppend(() => hotKeysFor(producer))).toEqual([{ segment: 0, share: 1 }]);
  expect(await hotKeysFor(reader, "")).toBeUndefined();
  const topic = new PicoClient({ url: node.pico, token: reader }).topic("/fleet");
  expect((await seenAfterAppend(() => topic.describe({ hotKeys: true }))).hotKeys).toEqual([{ segment: 0, share: 1, key: KEY }]);
  expect(await ok(ROOT, `${node.admin}/metrics`)).toMatch(/^pico_topic_hot_keys 1$/m);
});
