/** The signed URL of a payload, its file name, and which pages may embed a read. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { type PayloadRecordOptions, type PayloadReference, PicoClient } from "../../../src/client/index.ts";
import { attachmentOf } from "../../../src/domain/file-name.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { issue, READ_WRITE, ROOT, revoke, type SecureCluster, send, startSecureCluster, statusOf } from "../auth/secure-cluster.ts";

const FROM_ANOTHER_SITE = { "sec-fetch-site": "cross-site", "sec-fetch-mode": "no-cors" };

let cluster: SecureCluster;
let root: PicoClient;

beforeAll(async () => {
  cluster = await startSecureCluster();
  root = new PicoClient({ url: cluster.redirecting.pico, token: ROOT });
}, 180_000);

afterAll(() => cluster[Symbol.asyncDispose](), 60_000);

async function store(name: string, source: Blob, options: PayloadRecordOptions = {}): Promise<PayloadReference> {
  const stream = root.stream(name);
  await stream.create();
  const { start } = await stream.appendPayload(source, options);
  const payload = (await stream.read({ from: start ?? 0 })).records[0]?.payload;
  if (!payload) throw new Error("the record has no payload");
  return payload;
}

/** The status of a read that a page of another site makes without CORS, and whether the browser may use the response. */
async function embed(url: string, headers: Record<string, string> = {}): Promise<readonly [number, boolean]> {
  const response = await send(null, url, { headers: { ...FROM_ANOTHER_SITE, ...headers } });
  await response.body?.cancel();
  return [response.status, response.headers.get("cross-origin-resource-policy") === "cross-origin"];
}

test("a payload's signed URL downloads it from any node and allows nothing else, until its signer is revoked", async () => {
  const [mine, next, foreign] = [
    await store("/a/1", new Blob(["1"])),
    await store("/a/1", new Blob(["2"])),
    await store("/b", new Blob(["3"])),
  ];
  const token = await issue(cluster.redirecting, { ...READ_WRITE, streams: [{ prefix: "/a/" }] }, "backend");
  const backend = new PicoClient({ url: cluster.redirecting.pico, token });
  const { pico } = cluster.forwarding;
  const { url, expiresAtMs } = await backend.signedPayloadUrl(mine, { publicUrl: pico, ttlSeconds: 3600 });
  expect(expiresAtMs).toBeGreaterThan(Date.now() + 600_000);
  expect([await (await fetch(url)).text(), await embed(url)]).toEqual(["1", [200, true]]);
  const signed = new URL(url).searchParams.get("access_token") ?? "";
  expect(await statusOf(null, `${pico}${next.url}&access_token=${signed}`)).toBe(401);
  expect(await statusOf(null, `${pico}/a/1?access_token=${signed}`)).toBe(401);
  expect(await statusOf(signed, `${pico}/a/1`)).toBe(401);
  await expect(backend.signedPayloadUrl(foreign)).rejects.toMatchObject({ code: "permission_denied" });
  expect(await statusOf(token, `${pico}/_sys/sign`, { method: "POST", body: { payload: "/a/1" } })).toBe(400);
  await revoke(cluster.forwarding, "backend");
  expect(await statusOf(null, url)).toBe(401);
});

test("a signed read can be embedded through a redirect or a proxy, but a write and an unsigned read cannot", async () => {
  const { redirecting, forwarding } = cluster;
  await root.stream("/here").create({ body: "a" });
  await new PicoClient({ url: forwarding.pico, token: ROOT }).stream("/there").create({ body: "a" });
  const { token } = await root.sign({ streams: ["/here", "/there"], ops: ["read", "append"] });
  expect(await embed(`${forwarding.pico}/here?format=raw&access_token=${token}`)).toEqual([200, true]);
  expect(await embed(`${redirecting.pico}/there?format=raw&access_token=${token}`)).toEqual([200, true]);
  expect(await embed(`${redirecting.pico}/here?format=raw`)).toEqual([403, false]);
  const write = { method: "POST", headers: FROM_ANOTHER_SITE, body: "b" };
  expect(await statusOf(null, `${redirecting.pico}/here?access_token=${token}`, write)).toBe(403);
});

test("without auth, only the Referer of an allowed page permits embedding", async () => {
  await using node = await MemoryNode.start({ streamOrigins: { allowedOrigins: ["https://app.example"], allowedHosts: [] } });
  await new PicoClient({ url: node.pico }).stream("/s").create({ body: "a" });
  const url = `${node.pico}/s?format=raw`;
  expect(await embed(url, { referer: "https://app.example/gallery" })).toEqual([200, true]);
  expect(await embed(url, { referer: "https://other.example/" })).toEqual([403, false]);
  expect(await embed(`${url}&access_token=a.b.c`)).toEqual([403, false]);
});

test("a payload keeps the name of its file, or the one that is given", async () => {
  const file = new File(["a"], "/home/me/Café & co.txt");
  const named = await store("/names", file);
  expect(named.fileName).toBe("Café & co.txt");
  expect((await send(ROOT, cluster.redirecting.pico + named.url)).headers.get("content-disposition")).toBe(
    `attachment; filename="Caf_ _ co.txt"; filename*=UTF-8''Caf%C3%A9%20%26%20co.txt`,
  );
  expect((await store("/names", file, { fileName: "b.txt" })).fileName).toBe("b.txt");
  expect(await store("/names", file, { fileName: null })).not.toHaveProperty("fileName");
  expect(await store("/names", file, { headers: [{ name: "pico-file-name", value: Uint8Array.of(0xff) }] })).not.toHaveProperty("fileName");
  await expect(store("/names", file, { fileName: "a".repeat(1025) })).rejects.toMatchObject({ code: "bad_request" });
});

test.each([
  ['a"\r\nX: y', `attachment; filename="a___X_ y"; filename*=UTF-8''a___X_%20y`],
  ["../../.profile", `attachment; filename="profile"; filename*=UTF-8''profile`],
  ["a\u202egnp.exe", `attachment; filename="a_gnp.exe"; filename*=UTF-8''a_gnp.exe`],
  ["it's", `attachment; filename="it_s"; filename*=UTF-8''it%27s`],
  ["..", "attachment"],
])("the name %j cannot break out of its header or directory", (name, header) => {
  expect(attachmentOf(name)).toBe(header);
});
