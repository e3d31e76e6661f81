/** Runs the client with short-lived tokens against two nodes. Streams are created on one, and used through the other, which redirects. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { DurableStreamsClient, PicoClient } from "../../src/client/index.ts";
import { issue, ok, READ_WRITE, ROOT, revoke, type SecureCluster, startSecureCluster } from "../services/auth/secure-cluster.ts";

const CASE_MS_MAX = 60_000;
let cluster: SecureCluster;
let owner: PicoClient;

beforeAll(async () => {
  cluster = await startSecureCluster();
  owner = new PicoClient({ url: cluster.forwarding.pico, token: ROOT });
}, CASE_MS_MAX);
afterAll(() => cluster[Symbol.asyncDispose](), CASE_MS_MAX);

/** The first token lasts a second. `renewed` resolves when the client asks for the next. */
function expiringToken(name: string) {
  const { promise: renewed, resolve } = Promise.withResolvers<void>();
  let calls = 0;
  const token = async () => {
    if (++calls > 1) resolve();
    return (await owner.sign({ streams: [name], ops: ["read", "create"], ttlSeconds: calls === 1 ? 1 : 600 })).token;
  };
  return { token, renewed };
}

test(
  "live reads and a group member outlive their tokens",
  async () => {
    const { pico, durableStreams } = cluster.redirecting;
    const stream = owner.stream("/live");
    await stream.create({ contentType: "text/plain", body: "a" });
    const renewals: Promise<void>[] = [];
    const options = (url: string) => {
      const { token, renewed } = expiringToken("/live");
      renewals.push(renewed);
      return { url, token };
    };
    const reads = (["sse", "long-poll"] as const).flatMap((live) => [
      Array.fromAsync(new PicoClient(options(pico)).stream("/live").records({ live }), (record) => record.text()),
      Array.fromAsync(new PicoClient(options(pico)).topic("/live").records({ live }), (record) => record.text()),
      Array.fromAsync(new DurableStreamsClient(options(durableStreams)).stream("/live").follow({ live }), (page) => page.text()),
    ]);
    const consume = async () => {
      const texts: string[] = [];
      for await (const { records } of new PicoClient(options(pico)).group("g").consume(["/live"])) {
        texts.push(...records.map((record) => record.text()));
        if (texts.includes("b")) break;
      }
      return texts;
    };
    const all = Promise.all([...reads, consume()]);
    await Promise.race([Promise.all(renewals), all]);
    await stream.append("b", { close: true });
    expect((await all).map((texts) => texts.join(""))).toEqual(Array(7).fill("ab"));
  },
  CASE_MS_MAX,
);

test(
  "a topic's producer sends the token straight to the owner, and its reader needs only read",
  async () => {
    await owner.topic("/topic").create({ partitions: 2 });
    const appends: string[] = [];
    const seams = {
      fetch: (url: string, init: RequestInit) => {
        if (init.method === "POST") appends.push(`${url} ${new Headers(init.headers).get("authorization") === `Bearer ${ROOT}`}`);
        return fetch(url, init);
      },
    };
    await using producer = new PicoClient({ url: cluster.redirecting.pico, token: () => ROOT, seams })
      .topic("/topic")
      .producer({ id: "p" });
    for (const key of "abcdefgh") await producer.append({ key, body: key });
    expect(appends).toContain(`${cluster.forwarding.pico}/topic true`);
    expect(appends.filter((line) => !line.endsWith("/topic true"))).toEqual([]);
    const { token } = await owner.sign({ streams: ["/topic"], ops: ["read"] });
    const read = new PicoClient({ url: cluster.redirecting.pico, token }).topic("/topic").records({ live: "off" });
    expect((await Array.fromAsync(read, (record) => record.text())).sort().join("")).toBe("abcdefgh");
  },
  CASE_MS_MAX,
);

test(
  "a signed URL reads from its start without a header, until its parent is revoked",
  async () => {
    const node = cluster.redirecting;
    const stream = owner.stream("/a b/é");
    await stream.create({ contentType: "text/plain" });
    await stream.append(["first", "second"], { close: true });
    const token = await issue(node, { ...READ_WRITE, streams: [{ prefix: "/a b/" }] }, "parent");
    const clients = [new PicoClient({ url: node.pico, token }), new DurableStreamsClient({ url: node.durableStreams, token })];
    const urls = await Promise.all(clients.map(async (client) => (await client.signedUrl(stream.name, { from: { last: 1 } })).url));
    for (const url of urls) expect(await ok(null, url)).toMatch(/^(?!.*first).*second/s);
    for (const client of clients) await expect(client.signedUrl("/other")).rejects.toMatchObject({ code: "permission_denied" });
    await revoke(node, "parent");
    for (const url of urls) expect((await fetch(url)).status).toBe(401);
  },
  CASE_MS_MAX,
);

test("signedUrl asks for the least that a viewer needs", async () => {
  const asked: string[][] = [];
  const seams = {
    async fetch(url: string, init: RequestInit) {
      asked.push((await new Response(init.body).json()).ops);
      return fetch(url, init);
    },
  };
  const { url } = await new PicoClient({ url: cluster.redirecting.pico, token: ROOT, seams }).signedUrl("/page");
  expect([url, asked]).toEqual([expect.stringContaining("access_token="), [["view"]]]);
});
