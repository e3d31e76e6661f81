/** The calls that sign also work on a node without tokens. */
import { expect, spyOn, test } from "bun:test";
import { DurableStreamsClient, PicoClient } from "../../src/client/index.ts";
import { MemoryNode } from "../support/memory-node.ts";

test("signedUrl returns a URL without a token in both protocols, and sign a token that a page can use", async () => {
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  await client.stream("/chat").create({ contentType: "text/plain", body: "hello" });
  await client.stream("/chat").close();

  const { url, expiresAtMs } = await client.signedUrl("/chat", { ttlSeconds: 3600 });
  const durable = await new DurableStreamsClient({ url: node.durableStreams }).signedUrl("/chat");
  expect([url, durable.url]).toEqual([`${node.pico}/chat?live=sse`, `${node.durableStreams}/chat?offset=-1&live=sse`]);
  expect(expiresAtMs).toBeGreaterThan(Date.now() + 1_800_000);
  for (const each of [url, durable.url]) expect(await (await fetch(each)).text()).toContain("hello");

  const { token } = await client.sign({ streams: ["/chat"] });
  const { records } = await new PicoClient({ url: node.pico, token: () => token }).stream("/chat").read();
  expect(records.map((record) => record.text())).toEqual(["hello"]);
  expect((await fetch(`${node.pico}/chat?access_token=${token}`)).status).toBe(200);
});

test.each([
  [{ streams: [] }, "streams"],
  [{ streams: ["/chat"], ops: ["raed" as never] }, "ops"],
  [{ streams: ["/chat"], ttlSeconds: 600_000 }, "ttlSeconds"],
])("sign rejects %j, as a node with auth does", async (options, member) => {
  await using node = await MemoryNode.start();
  await expect(new PicoClient({ url: node.pico }).sign(options)).rejects.toThrow(member);
});

test("the URL of a payload is not checked", async () => {
  await using node = await MemoryNode.start();
  const response = await fetch(`${node.pico}/_sys/sign`, { method: "POST", body: JSON.stringify({ payload: "x", ttlSeconds: 600_000 }) });
  expect(response.headers.get("pico-subcode")).toBe("auth_off");
});

test("only a client that has a token is warned, once, that what it signs restricts nothing", async () => {
  using warn = spyOn(console, "warn").mockReturnValue();
  await using node = await MemoryNode.start();
  await new PicoClient({ url: node.pico }).signedUrl("/chat");
  expect(warn).not.toHaveBeenCalled();
  const client = new PicoClient({ url: node.pico, token: "secret" });
  await client.signedUrl("/chat");
  await client.sign({ streams: ["/chat"] });
  expect(warn.mock.calls).toEqual([[expect.stringContaining("--auth required")]]);
});
