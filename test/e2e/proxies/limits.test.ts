/** Sends the largest names, headers, positions and bodies that the manual allows through each proxy, configured as the manual says. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { freePort } from "../../../scripts/free-port.ts";
import { PicoClient } from "../../../src/client/index.ts";
import { USER_TOKEN_BYTES_MAX } from "../../../src/domain/auth/oidc-settings.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { readShipped } from "../../deploy/deploy-files.ts";
import { authWith, OWN_STREAMS } from "../../services/auth/oidc/support.ts";
import { issue } from "../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { TestProvider } from "../../support/oidc-provider.ts";
import { documentedBlock, fillIn } from "../systems/documented-commands.ts";
import { isInstalled, type ProxyKind, ReverseProxy, wholeNginxText } from "./reverse-proxy.ts";

const PAGE = "docs/operate/proxy.md";
const NGINX_SIZES = documentedBlock(PAGE, "nginx-sizes");
const PARTITION_COUNT = 1024;
const BODY_BYTES_MAX = 32 * MIB;
/** What a request's line and other headers leave of 16 KiB, including those that a proxy adds. */
const KEY_BYTES = 16 * KIB - 512;

type Configure = (port: number, nodeAddress: string, directory: string) => string;

const RECIPES: readonly (readonly [title: string, kind: ProxyKind, configure: Configure])[] = [
  [
    "nginx",
    "nginx",
    (port, nodeAddress, directory) => {
      const recipe = fillIn(documentedBlock(PAGE, "location"), { "127.0.0.1:4438": nodeAddress });
      return wholeNginxText(directory, `${NGINX_SIZES}\nserver {\nlisten 127.0.0.1:${port};\n${recipe}\n}`);
    },
  ],
  [
    "nginx for a cluster",
    "nginx",
    (port, nodeAddress, directory) => {
      const recipe = fillIn(documentedBlock(PAGE, "cluster"), { "listen 4438": `listen 127.0.0.1:${port}` });
      return wholeNginxText(directory, `${NGINX_SIZES}\n${recipe.replace(/10\.0\.0\.\d:4438/g, nodeAddress)}`);
    },
  ],
  [
    "HAProxy",
    "haproxy",
    (port, nodeAddress) => {
      const [picoOnly = ""] = readShipped("deploy/haproxy/haproxy.cfg").split("listen durable-streams");
      return fillIn(picoOnly, { "bind :4437": `bind 127.0.0.1:${port}` }).replace(/10\.0\.0\.\d:4437/g, nodeAddress);
    },
  ],
  [
    "Caddy",
    "caddy",
    (port, nodeAddress) => {
      const site = { "pico.example.com {": `http://127.0.0.1:${port} {\nbind 127.0.0.1`, "127.0.0.1:4437": nodeAddress };
      return `{\nadmin off\nauto_https off\n}\n${fillIn(documentedBlock(PAGE, "caddy"), site)}\n`;
    },
  ],
];

setDefaultTimeout(120_000);

/** Returns a name of 1,024 bytes, whose path is three times as long. */
const longName = (letter: string): string => `/${letter}${"ü".repeat(511)}`;
const WIDE_TOPIC = longName("t");

let node: MemoryNode;

beforeAll(async () => {
  node = await MemoryNode.start();
  const created = await fetch(node.pico + WIDE_TOPIC, { method: "PUT", headers: { "pico-partitions": String(PARTITION_COUNT) } });
  expect(created.status).toBe(201);
  // A position grows with the offsets. These take two bytes each.
  const records = Array.from({ length: 128 }, () => ({ body: "" }));
  const batch = { method: "POST", headers: { "content-type": "application/vnd.picomq.batch+json" }, body: JSON.stringify({ records }) };
  for (let partition = 0; partition < PARTITION_COUNT; partition++) {
    expect((await fetch(`${node.pico}${WIDE_TOPIC}?partition=${partition}`, batch)).status).toBe(200);
  }
});

afterAll(() => node[Symbol.asyncDispose]());

for (const [index, [title, kind, configure]] of RECIPES.entries()) {
  describe.skipIf(!isInstalled(kind) && process.env.CI === undefined)(title, () => {
    let proxy: ReverseProxy;

    beforeAll(async () => {
      const port = await freePort();
      proxy = await ReverseProxy.startWith(kind, port, (directory) => configure(port, new URL(node.pico).host, directory));
    });

    afterAll(() => proxy.close());

    test("passes the largest token of a provider", async () => {
      await using provider = await TestProvider.start();
      await using secure = await MemoryNode.start({ auth: authWith(provider) });
      await issue(secure, OWN_STREAMS, "oidc");
      const token = await provider.sign({ groups: ["r".repeat(48_500)] });
      expect(token.length).toBeWithin(USER_TOKEN_BYTES_MAX - KIB, USER_TOKEN_BYTES_MAX);
      const port = await freePort();
      const own = await ReverseProxy.startWith(kind, port, (directory) => configure(port, new URL(secure.pico).host, directory));
      try {
        expect(await new PicoClient({ url: own.url, token }).identity()).toMatchObject({ id: "oidc" });
      } finally {
        await own.close();
      }
    });

    async function createStream(name: string): Promise<string> {
      await new PicoClient({ url: node.pico }).stream(name).create();
      return proxy.url + name;
    }

    test("a stream with the longest name is created and read by a web page", async () => {
      const url = proxy.url + longName(String(index));
      const headers = { origin: "http://localhost:3000" };
      const created = await fetch(url, { method: "PUT", headers, body: "first" });
      expect([created.status, new URL(created.headers.get("location") ?? "", proxy.url).href]).toEqual([201, new URL(url).href]);
      expect(await (await fetch(`${url}?format=raw`, { headers })).text()).toBe("first");
    });

    test("a key can fill the headers of a request", async () => {
      const url = await createStream(`/key-${index}`);
      const key = "k".repeat(KEY_BYTES);
      expect((await fetch(url, { method: "POST", headers: { "pico-key": key }, body: "a" })).status).toBe(200);
      expect(await (await fetch(url)).json()).toMatchObject([{ key }]);
    });

    test("a web page reads on from a position in the most partitions", async () => {
      const headers = { origin: "http://localhost:3000" };
      const first = await fetch(`${proxy.url}${WIDE_TOPIC}?seq=now`, { headers });
      expect(first.status).toBe(200);
      const position = first.headers.get("pico-position") ?? "";
      expect(position.length).toBeGreaterThan(4 * KIB);
      const next = await fetch(`${proxy.url}${WIDE_TOPIC}?position=${position}`, { headers });
      expect([next.status, next.headers.get("pico-position")]).toEqual([200, position]);
    });

    test("a request line can be as long as that of a position with large offsets", async () => {
      const response = await fetch(`${proxy.url}${WIDE_TOPIC}?position=${"A".repeat(12 * KIB)}`);
      expect([response.status, await response.text()]).toEqual([400, expect.stringContaining("Pico-Position")]);
    });

    test("the largest body is appended and read", async () => {
      const url = await createStream(`/body-${index}`);
      expect((await fetch(url, { method: "POST", body: new Uint8Array(BODY_BYTES_MAX) })).status).toBe(200);
      expect((await (await fetch(`${url}?format=raw`)).bytes()).length).toBe(BODY_BYTES_MAX);
      await fetch(url, { method: "DELETE" });
    });

    test("a payload that is larger than any body passes in both directions", async () => {
      await createStream(`/payload-${index}`);
      const stream = new PicoClient({ url: proxy.url }).stream(`/payload-${index}`);
      await stream.appendPayload(new Uint8Array(BODY_BYTES_MAX + MIB));
      const [record] = await (await fetch(proxy.url + stream.name)).json();
      expect((await (await fetch(proxy.url + record.payload.url)).bytes()).length).toBe(BODY_BYTES_MAX + MIB);
      await stream.delete();
    });
  });
}
