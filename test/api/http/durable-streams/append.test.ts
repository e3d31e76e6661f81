import { afterEach, expect, test } from "bun:test";
import { listenTo, type TestListeners } from "../../../support/test-listener.ts";
import { TestNode } from "../../../support/test-node.ts";

let listeners: TestListeners | null = null;

afterEach(async () => {
  await listeners?.stop();
  listeners = null;
});

test("after another client closes the stream, a producer's new requests all get the closed error", async () => {
  const node = await new TestNode().start(1);
  listeners = listenTo(node.streams);
  const url = `${listeners.durableStreams}/s`;
  const type = { "content-type": "text/plain" };
  const append = async (id: string, seq: number) => {
    const headers = { ...type, "producer-id": id, "producer-epoch": "0", "producer-seq": String(seq) };
    const { status, headers: received } = await fetch(url, { method: "POST", headers, body: "x" });
    return [status, received.get("stream-closed"), received.get("stream-next-offset")];
  };
  await fetch(url, { method: "PUT", headers: type });
  expect((await append("known", 0))[0]).toBe(200);
  await fetch(url, { method: "POST", headers: { "stream-closed": "true" } });
  const closed = [409, "true", "00000000000000000001"];
  for (const id of ["known", "unknown"]) {
    for (const seq of [1, 2, 3]) expect(await append(id, seq)).toEqual(closed);
  }
  expect((await append("known", 0))[0]).toBe(204);
});
