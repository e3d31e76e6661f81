/** The credentials in a webhook's URL reach the webhook, and nobody who reads the subscription. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { MemoryNode } from "../../../support/memory-node.ts";
import { outcomeOf, SubscriptionRequests } from "../../../support/subscription-requests.ts";

let node: MemoryNode;
beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

const configOf = (url: string) => ({ type: "webhook", pattern: "events/**", webhook: { url } });

test.each([
  ["http://ada:secret@127.0.0.1:1/hooks", "http://***@127.0.0.1:1/hooks"],
  ["http://secret@127.0.0.1:1/hooks", "http://***@127.0.0.1:1/hooks"],
  ["http://:secret@127.0.0.1:1/hooks", "http://***@127.0.0.1:1/hooks"],
  ["http://127.0.0.1:1/@acme?code=secret&by=ada@example.com", "http://127.0.0.1:1/@acme?***"],
  ["http://127.0.0.1:1", "http://127.0.0.1:1"],
])("both listeners show %s as %s", async (url, shown) => {
  const requests = new SubscriptionRequests(node.durableStreams);
  const documents = [
    await requests.json("PUT", "", configOf(url)),
    await requests.json("GET"),
    await (await fetch(`${node.pico}/_sys/subscriptions/s?root=${requests.root}`)).json(),
  ];
  expect(documents.map(({ webhook }) => webhook.url)).toEqual([shown, shown, shown]);
  expect(await outcomeOf(requests.send("PUT", "", configOf(url)))).toBe("200");
});

test.each(["http://***@127.0.0.1:1/new", "http://127.0.0.1:1/new?***"])("%s cannot replace a webhook's URL", async (url) => {
  const requests = new SubscriptionRequests(node.durableStreams);
  expect(await outcomeOf(requests.send("PUT", "", configOf(url)))).toBe("400 WEBHOOK_URL_REJECTED");
  await requests.json("PUT", "", configOf("http://127.0.0.1:1/old"));
  const change = { method: "PATCH", body: JSON.stringify({ webhook: { url } }) };
  const response = await fetch(`${node.pico}/_sys/subscriptions/s?root=${requests.root}`, change);
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining("give the whole URL")]);
});

test("the webhook gets the credentials", async () => {
  const called = Promise.withResolvers<unknown[]>();
  await using webhook = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch(request) {
      called.resolve([request.headers.get("authorization"), new URL(request.url).search]);
      return Response.json({ done: true });
    },
  });
  const requests = new SubscriptionRequests(node.durableStreams);
  await requests.json("PUT", "", configOf(`http://ada:secret@${webhook.url.host}/?code=secret`));
  await requests.stream("PUT", "events/a", [1]);
  expect(await called.promise).toEqual([`Basic ${btoa("ada:secret")}`, "?code=secret"]);
});
