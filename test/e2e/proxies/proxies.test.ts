/**
 * Tests live reads, caching and stream names behind real proxies. If a proxy is not installed, its tests are skipped with a
 * message, unless `CI` is set.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DurableStreamsClient, PicoClient } from "../../../src/client/index.ts";
import { MIB } from "../../../src/lib/units.ts";
import { runCommand, type ServingNode, serveNode } from "../../support/command.ts";
import { EventReader } from "./event-reader.ts";
import { isInstalled, PROXY_KINDS, type ProxyKind, ReverseProxy } from "./reverse-proxy.ts";

/** The proxies' idle timeout: longer than the 15 s between keep-alive comments, and shorter than `QUIET_MS`. */
const SILENCE_SECONDS_MAX = Number(process.env.PICO_TEST_PROXY_SILENCE ?? 20);
const QUIET_MS = Number(process.env.PICO_TEST_PROXY_QUIET_MS ?? 25_000);
const TEST_MS_MAX = QUIET_MS + 60_000;

const directory = mkdtempSync(join(tmpdir(), "pico-proxies-"));
let node: ServingNode;
let streams = 0;

beforeAll(async () => {
  node = await serveNode(join(directory, "data"), ["--sse-max-duration-sec", "3600", "--long-poll-timeout-sec", "5"]);
});

afterAll(async () => {
  await node.stop();
  rmSync(directory, { recursive: true, force: true });
});

async function newStream(): Promise<string> {
  const name = `/proxied/${streams++}`;
  await new PicoClient({ url: node.picoUrl }).stream(name).create({ contentType: "text/plain" });
  return name;
}

function targetOf(protocol: "pico" | "durable streams"): { readonly port: number; readonly query: string } {
  const url = protocol === "pico" ? node.picoUrl : node.durableStreamsUrl;
  return { port: Number(new URL(url).port), query: protocol === "pico" ? "?seq=0&live=sse" : "?offset=-1&live=sse" };
}

for (const kind of PROXY_KINDS) {
  if (!isInstalled(kind) && process.env.CI === undefined) {
    console.log(`${kind} is not installed: skipping its tests`);
    continue;
  }
  describe(kind, () => {
    for (const protocol of ["pico", "durable streams"] as const) testEventStreams(kind, protocol);
    testLongPolls(kind);
    testNames(kind);
  });
}

function testEventStreams(kind: ProxyKind, protocol: "pico" | "durable streams"): void {
  // These run concurrently because each is idle for a long time.
  test.concurrent(
    `${protocol}: events are not buffered, and an idle event stream stays open`,
    async () => {
      const { port, query } = targetOf(protocol);
      const proxy = await ReverseProxy.start(kind, { targetPort: port, silenceSecondsMax: SILENCE_SECONDS_MAX });
      try {
        const name = await newStream();
        const stream = new PicoClient({ url: node.picoUrl }).stream(name);
        const events = await EventReader.open(`${proxy.url}${name}${query}`, { "accept-encoding": "gzip, br" });
        // Each record is appended only after the previous one has arrived.
        for (const record of ["first", "second", "third"]) {
          await stream.append(record);
          await events.until(record);
        }
        await Bun.sleep(QUIET_MS);
        await stream.append("after the silence", { close: true });
        await events.until("after the silence");
        await events.end();
      } finally {
        await proxy.close();
      }
    },
    TEST_MS_MAX,
  );
}

function testLongPolls(kind: ProxyKind): void {
  test(
    "a long poll returns the appended record, or 204 after its timeout",
    async () => {
      const proxy = await ReverseProxy.start(kind, { targetPort: targetOf("pico").port, silenceSecondsMax: SILENCE_SECONDS_MAX });
      try {
        const stream = new PicoClient({ url: proxy.url }).stream(await newStream());
        const poll = fetch(`${proxy.url}${stream.name}?seq=0&live=long-poll`);
        await stream.append("a");
        const response = await poll;
        expect([response.status, await response.text()]).toEqual([200, expect.stringContaining("a")]);
        expect((await fetch(`${proxy.url}${stream.name}?seq=1&live=long-poll`)).status).toBe(204);
      } finally {
        await proxy.close();
      }
    },
    TEST_MS_MAX,
  );
}

function testNames(kind: ProxyKind): void {
  test("stream names pass through the proxy unchanged", async () => {
    const proxy = await ReverseProxy.start(kind, { targetPort: targetOf("pico").port, silenceSecondsMax: SILENCE_SECONDS_MAX });
    try {
      const prefix = `/names-${kind}`;
      const names = ["a b", "a%b", "a%2fb", "ü", "a?b", "a#b", "a+b", "a&b=c", "..a", "a..", "%2e", "x".repeat(900)].map(
        (name) => `${prefix}/${name}`,
      );
      const through = new PicoClient({ url: proxy.url });
      const direct = new PicoClient({ url: node.picoUrl });
      for (const name of names) {
        await through.stream(name).create({ body: name, contentType: "text/plain" });
        const { records } = await direct.stream(name).read();
        expect(records.map((record) => record.text())).toEqual([name]);
      }
      const listed: string[] = [];
      for await (const { name } of through.list({ prefix })) listed.push(name);
      expect(listed.sort()).toEqual(names.sort());
    } finally {
      await proxy.close();
    }
  });
}

test.skipIf(!isInstalled("nginx") && process.env.CI === undefined)(
  "nginx with a cache: after delete, create and trim no old record is shown",
  async () => {
    const options = { targetPort: targetOf("pico").port, silenceSecondsMax: SILENCE_SECONDS_MAX, hasCache: true };
    const proxy = await ReverseProxy.start("nginx", options);
    try {
      const name = await newStream();
      const stream = new PicoClient({ url: node.picoUrl }).stream(name);
      const read = async (query: string) => {
        const response = await fetch(`${proxy.url}${name}?${query}`);
        return { status: response.status, text: await response.text() };
      };
      await stream.append(["one", "two", "three"]);
      const full = "seq=0&count=2&format=raw";
      for (let reads = 0; reads < 3; reads++) expect((await read(full)).text).toBe("onetwo");

      await stream.delete();
      expect((await read(full)).status).toBe(404);
      await stream.create({ contentType: "text/plain" });
      await stream.append(["new", "newer", "newest"]);
      expect((await read(full)).text).toBe("newnewer");
      await stream.trim(2);
      expect((await read(full)).status).toBe(410);
      expect((await read("seq=2&format=raw")).text).toBe("newest");
      await stream.append("latest");
      expect((await read("seq=2&format=raw")).text).toBe("newestlatest");
    } finally {
      await proxy.close();
    }
  },
);

test.skipIf(!isInstalled("nginx") && process.env.CI === undefined)(
  "nginx with a cache: head() returns the stream's state, or fails if the cache converts HEAD to GET",
  async () => {
    const name = await newStream();
    const stream = new PicoClient({ url: node.picoUrl }).stream(name);
    for (const letter of ["a", "b"]) await stream.append(letter.repeat(60_000));
    for (const protocol of ["pico", "durable streams"] as const) {
      const start = (keepsHead: boolean) =>
        ReverseProxy.start("nginx", {
          targetPort: targetOf(protocol).port,
          silenceSecondsMax: SILENCE_SECONDS_MAX,
          hasCache: true,
          keepsHead,
        });
      const open = (url: string) => (protocol === "pico" ? new PicoClient({ url }) : new DurableStreamsClient({ url })).stream(name);
      const direct = open(protocol === "pico" ? node.picoUrl : node.durableStreamsUrl);
      const proxies = [await start(false), await start(true)] as const;
      try {
        const [converting, preserving] = proxies.map(({ url }) => open(url));
        await expect(converting?.head()).rejects.toThrow(expect.objectContaining({ code: "malformed_answer" }));
        // An append over Durable Streams first requests the content type, which a GET response also has.
        await converting?.append("c");
        const protocolFlag = protocol === "pico" ? "pico" : "ds";
        const appended = await runCommand(["append", name, "--endpoint", proxies[0].url, "--protocol", protocolFlag], "line\n");
        expect(appended.exitCode).toBe(0);
        await preserving?.read();
        expect(await preserving?.head()).toEqual(await direct.head());
      } finally {
        for (const proxy of proxies) await proxy.close();
      }
    }
  },
  TEST_MS_MAX,
);

// Here nginx uses HTTP/1.0 upstream, its default before 1.29.7.
test.skipIf(!isInstalled("nginx") && process.env.CI === undefined)(
  "nginx does not pass off a response truncated by a node's death as complete",
  async () => {
    const bytes = 30 * MIB;
    const doomed = await serveNode(join(directory, "doomed"));
    const proxy = await ReverseProxy.start("nginx", {
      targetPort: Number(new URL(doomed.picoUrl).port),
      silenceSecondsMax: SILENCE_SECONDS_MAX,
    });
    try {
      await new PicoClient({ url: doomed.picoUrl }).stream("/a").create({ contentType: "text/plain", body: "x".repeat(bytes) });
      const response = await fetch(`${proxy.url}/a?format=raw`);
      await doomed.kill();
      const size = await response.bytes().then(
        (body) => body.length,
        () => "cut",
      );
      expect([bytes, "cut"]).toContain(size);
    } finally {
      await doomed.kill();
      await proxy.close();
    }
  },
  TEST_MS_MAX,
);
