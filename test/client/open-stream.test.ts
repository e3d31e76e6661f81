/** `openStream` gives a page the handle of `PicoClient.stream`. `package.ci.test.ts` checks the size of its bundle. */
import { expect, test } from "bun:test";
import { globalSeams } from "../../src/client/core/environment.ts";
import { type ClientOptions, openStream, PicoClient, PicoStream } from "../../src/client/index.ts";
import { MemoryNode } from "../support/memory-node.ts";

test("it follows a stream, appends to it, and reports the server's errors", async () => {
  await using node = await MemoryNode.start();
  const chat = openStream("chat/42", { url: node.pico, token: () => "signed" });
  expect(chat).toBeInstanceOf(PicoStream);
  await expect(chat.head()).rejects.toMatchObject({ code: "not_found" });

  await new PicoClient({ url: node.pico }).stream("/chat/42").create({ contentType: "text/plain", body: "hello" });
  const texts: string[] = [];
  for await (const record of chat.records({ live: "sse" })) {
    texts.push(record.text());
    if (record.seq === 0) await chat.append("goodbye", { close: true });
  }
  expect(texts).toEqual(["hello", "goodbye"]);
});

test.each([undefined, "signed"])("appends that wait are combined in their order, with the token %p", async (token) => {
  await using node = await MemoryNode.start();
  await new PicoClient({ url: node.pico }).stream("/chat").create();
  const link = Promise.withResolvers<void>();
  let requestCount = 0;
  const slowFetch: typeof globalSeams.fetch = async (...request) => {
    requestCount += 1;
    await link.promise;
    return globalSeams.fetch(...request);
  };
  const chat = openStream("/chat", { url: node.pico, ...(token && { token }), seams: { ...globalSeams, fetch: slowFetch } });
  // More calls than may wait for a request each.
  const numbers = [...Array(300).keys()];
  const appends = [];
  for (const number of numbers) {
    appends.push(chat.append(String(number)));
    await new Promise(setImmediate);
  }
  link.resolve();
  expect((await Promise.all(appends)).map(({ start }) => start)).toEqual(numbers);
  expect(requestCount).toBeLessThan(150);
});

test("it rejects an unknown option, a missing URL and an invalid name", () => {
  const url = "http://127.0.0.1:1";
  expect(() => openStream("/chat", { baseUrl: url } as unknown as ClientOptions)).toThrow('openStream has no option "baseUrl"; use url');
  expect(() => openStream("/chat", undefined as unknown as ClientOptions)).toThrow("url");
  expect(() => openStream("/a/../b", { url })).toThrow("/a/../b");
});
