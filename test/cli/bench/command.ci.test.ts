/**
 * Runs the command against real servers. The command's clock stands still until the test has seen what it waits for, so no result
 * depends on the machine's speed.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { DurableStreamTestServer } from "@durable-streams/server";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoClient } from "../../../src/client/pico-client.ts";
import { ALL, issue, ROOT, type SecureCluster, startSecureCluster } from "../../services/auth/secure-cluster.ts";
import { TestAuthority } from "../../support/certificates.ts";
import { eventually } from "../../support/eventually.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { User } from "../config/user.ts";
import { FakeProcess } from "../fake-process.ts";

const CASE_MS_MAX = 60_000;
const APPENDS = 8;
const WAIT_MS_MAX = 120_000;
const POLL_MS = 2;
const reference = new DurableStreamTestServer({ host: "127.0.0.1", port: 0 });
let node: MemoryNode;
let cluster: SecureCluster;

beforeAll(async () => {
  [node, cluster] = await Promise.all([MemoryNode.start(), startSecureCluster(), reference.start()]);
}, CASE_MS_MAX);

afterAll(async () => {
  await Promise.all([node[Symbol.asyncDispose](), cluster[Symbol.asyncDispose](), reference.stop()]);
}, CASE_MS_MAX);

const slowTest = (name: string, run: () => Promise<void>) => test(name, run, CASE_MS_MAX);

/** Returns a response to replace the server's. */
type Intercept = (request: Request) => Response | undefined | Promise<Response | undefined>;

/** A proxy that records the requests that the server has responded to. */
function proxyTo(url: string, intercept: Intercept = () => undefined, tls?: Bun.TLSOptions) {
  const seen: { method: string; path: string; status: number }[] = [];
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    idleTimeout: 0,
    ...(tls && { tls }),
    async fetch(request) {
      const { pathname, search } = new URL(request.url);
      const { method } = request;
      const headers = new Headers(request.headers);
      headers.delete("host");
      headers.set("accept-encoding", "identity");
      const body = method === "POST" ? await request.bytes() : null;
      const response = (await intercept(request)) ?? (await fetch(url + pathname + search, { method, headers, body, redirect: "manual" }));
      const bytes = await response.bytes();
      seen.push({ method, path: pathname, status: response.status });
      return new Response(bytes.length === 0 ? null : bytes, response);
    },
  });
  const pathsOf = (wanted: string) => seen.filter(({ method }) => method === wanted).map(({ path }) => path);
  return { url: server.url.origin, seen, pathsOf, [Symbol.asyncDispose]: () => server.stop(true) };
}

function startBench(line: string, environment: Record<string, string> = {}) {
  const clock = new ManualClock();
  let interrupt = () => {};
  const self = Object.assign(new FakeProcess({ environment }), {
    clock,
    onStopSignal: (listener: (signal: string) => void) => {
      interrupt = () => listener("SIGINT");
    },
  });
  let isOver = false;
  const ended = runProgram(`bench ${line}`.split(" "), self).then((exitCode) => {
    isOver = true;
    return { exitCode, output: self.outputText, errors: self.errorText };
  });
  return {
    clock,
    ended,
    interrupt: () => interrupt(),
    /** Advances time in steps of 10 ms, which wakes the reader, until the condition holds or the command has ended. */
    runUntil(isMet: () => boolean = () => false) {
      const step = async () => {
        await clock.advance(10);
        return isOver || isMet();
      };
      return eventually(step, WAIT_MS_MAX, POLL_MS);
    },
    get errors() {
      return self.errorText;
    },
  };
}

/** Lets the server take `APPENDS` appends and holds the next. Once the reader has been idle for an interval, it rejects that one. */
async function appendSome(url: string, flags: string) {
  const release = Promise.withResolvers<Response>();
  let appends = 0;
  await using proxy = proxyTo(url, ({ method }) => (method === "POST" && ++appends > APPENDS ? release.promise : undefined));
  const bench = startBench(`--endpoint ${proxy.url} -b 100 -w 1 -d 1d --interval 0.1 ${flags}`);
  await bench.runUntil(() => appends > APPENDS);
  const readRecords = () => [...bench.errors.matchAll(/read .*? (\d+) rec\/s/g)].reduce((sum, [, rate]) => sum + Number(rate) / 10, 0);
  await bench.runUntil(() => Math.round(readRecords()) >= APPENDS * Number(/-n (\d+)/.exec(flags)?.[1] ?? 1));
  release.resolve(new Response("overloaded", { status: 503 }));
  return { ...(await bench.ended), created: proxy.pathsOf("PUT"), deleted: proxy.pathsOf("DELETE") };
}

const SERVERS = {
  pico: () => node.pico,
  "Durable Streams": () => node.durableStreams,
  "the reference server": () => reference.url,
};

test.each<[keyof typeof SERVERS, string, number]>([
  ["pico", "--streams 3", 8],
  ["pico", "-n 5 --keys 2", 40],
  ["pico", "-n 5 --partitions 3", 40],
  ["pico", "--segments 2..4", 8],
  ["pico", "--producer", 8],
  ["pico", "--producer --segments 2..4", 8],
  ["Durable Streams", "--protocol ds --streams 2", 8],
  ["Durable Streams", "--protocol ds -n 5", 40],
  ["the reference server", "--protocol ds --streams 2", 8],
  ["the reference server", "--protocol ds -n 5", 40],
])(
  "on %s, %s counts the acknowledged records, reads them back, fails at a rejected append and cleans up",
  async (server, flags, records) => {
    const { exitCode, output, errors, created, deleted } = await appendSome(SERVERS[server](), flags);
    expect({ exitCode, output }).toEqual({ exitCode: 1, output: "" });
    for (const name of ["Write", "Read"])
      expect(errors).toMatch(new RegExp(`^${name}: .*\\(${records * 100} bytes, ${records} records`, "m"));
    expect(errors).toMatch(/^pico: an append failed: .*\(503\)/m);
    expect(created[0]).toMatch(/^\/bench\/\d+-\d+-\d$/);
    expect(deleted.sort()).toEqual(created.sort());
  },
  CASE_MS_MAX,
);

slowTest("--keep leaves the topic, whose records have the requested keys and size", async () => {
  const { errors, created, deleted } = await appendSome(node.pico, "--keep --prefix kept/ -p 2 --keys 3");
  const [name = ""] = created;
  expect([name.startsWith("/kept/"), deleted]).toEqual([true, []]);
  expect(errors).toContain(`pico: kept ${name}\n`);
  const records = await Array.fromAsync(new PicoClient({ url: node.pico }).topic(name).records({ live: "off" }));
  expect(records.map(({ body }) => body?.length)).toEqual(new Array(APPENDS).fill(100));
  expect(new Set(records.map(({ key }) => Buffer.from(key ?? []).toString()))).toEqual(new Set(["key-0", "key-1", "key-2"]));
});

slowTest("a complete run, over TLS with a profile's token, prints only JSON", async () => {
  using authority = new TestAuthority();
  using user = new User();
  await using proxy = proxyTo(cluster.forwarding.pico, undefined, authority.issue());
  await user.ok(`config set test --endpoint ${proxy.url} --tls-ca ${authority.rootPath}`);
  await user.ok("auth login", { input: ROOT });
  const bench = startBench("-d 1 -w 1 -n 2 --no-read --output json", { PICO_CONFIG: user.configPath });
  await eventually(() => proxy.pathsOf("POST").length >= 3);
  await bench.runUntil();
  const { exitCode, output, errors } = await bench.ended;
  const report = JSON.parse(output);
  expect(exitCode).toBe(0);
  expect(errors).not.toMatch(/MiB\/s/);
  expect(report).toMatchObject({ protocol: "pico", record_size: 1024, batch: 2, in_flight: 1, streams: 1, connections: 1, elapsed_sec: 1 });
  const { records, p50_ms, p90_ms, p99_ms, p999_ms, max_ms } = report.write;
  // The last append may be acknowledged after the end.
  expect(proxy.pathsOf("POST").length - records / 2).toBeOneOf([0, 1]);
  expect(report.write).toMatchObject({ bytes: records * 1024, records_per_sec: records, mib_per_sec: records / 1024 });
  expect(p50_ms > 0 && p50_ms <= p90_ms && p90_ms <= p99_ms && p99_ms <= p999_ms && p999_ms <= max_ms).toBe(true);
  expect(report).toMatchObject({ read: { mib_per_sec: 0, records_per_sec: 0, bytes: 0, records: 0 }, error: null, interrupted: false });
  expect(proxy.pathsOf("GET")).toEqual([]);
});

slowTest("Ctrl-C prints the results so far and deletes the streams", async () => {
  await using proxy = proxyTo(node.pico);
  const bench = startBench(`--endpoint ${proxy.url} -w 1 --streams 2`);
  await eventually(() => proxy.pathsOf("POST").length >= 3);
  await bench.clock.advance(500);
  bench.interrupt();
  expect(await bench.ended).toMatchObject({ exitCode: 130, errors: expect.stringMatching(/^Write: .*, [1-9]\d* records in 0\.50s\)$/m) });
  expect(proxy.pathsOf("DELETE")).toHaveLength(2);
});

slowTest("Ctrl-C during a create waits for it, and deletes that stream", async () => {
  await using proxy = proxyTo(node.pico, ({ method }) => void (method === "PUT" && bench.interrupt()));
  const bench = startBench(`--endpoint ${proxy.url}`);
  expect((await bench.ended).exitCode).toBe(130);
  expect(proxy.seen.map(({ method }) => method)).toEqual(["PUT", "DELETE"]);
});

slowTest("a stream that already exists is neither written nor deleted", async () => {
  await using proxy = proxyTo(node.pico, async ({ method, url }) => {
    if (method === "PUT" && url.endsWith("-1")) await new PicoClient({ url: node.pico }).stream(new URL(url).pathname).create();
    return undefined;
  });
  const { exitCode, errors } = await startBench(`--endpoint ${proxy.url} --streams 2 --prefix /taken/`).ended;
  expect([exitCode, errors]).toEqual([1, expect.stringMatching(/^pico: \/taken\/\S+-1 already exists.*--prefix\n$/)]);
  expect([proxy.pathsOf("POST"), proxy.pathsOf("DELETE")]).toEqual([[], [expect.stringMatching(/-0$/)]]);
});

slowTest("a stream that was created on the other protocol's listener is deleted", async () => {
  await using proxy = proxyTo(node.durableStreams);
  expect(await startBench(`--endpoint ${proxy.url}`).ended).toMatchObject({
    exitCode: 1,
    errors: expect.stringContaining("another protocol"),
  });
  expect(proxy.seen.map(({ method, status }) => `${method} ${status}`)).toEqual(["PUT 201", "DELETE 204"]);
});

slowTest("after a redirect, appends go straight to the stream's owner", async () => {
  await using owner = proxyTo(node.pico);
  await using first = proxyTo(node.pico, ({ method, url }) =>
    method === "POST" ? Response.redirect(owner.url + new URL(url).pathname, 307) : undefined,
  );
  const bench = startBench(`--endpoint ${first.url} -w 1 --no-read`);
  await eventually(() => owner.pathsOf("POST").length >= 3);
  bench.interrupt();
  await bench.ended;
  expect(first.pathsOf("POST")).toHaveLength(1);
});

slowTest("a token that lacks a permission gets a remedy", async () => {
  const run = async (scope: object, flags: string) => {
    const token = await issue(cluster.forwarding, { streams: [{ prefix: "/team/" }], audiences: ["pico"], ...scope });
    const bench = startBench(`--endpoint ${cluster.forwarding.pico} --token ${token} -w 1 -d 1d --interval 0${flags}`);
    await bench.runUntil();
    const { exitCode, errors } = await bench.ended;
    expect([exitCode, errors.includes(token)]).toEqual([1, false]);
    return errors;
  };
  expect(await run({ groups: { stream: ALL } }, "")).toMatch(/^pico: permission_denied \(403\): .*under \/bench\/, or add --prefix.*\n$/);
  const errors = await run({ ops: ["create", "append"] }, " --prefix /team/");
  expect(errors).toMatch(/^pico: a read failed: permission_denied .*add --no-read$/m);
  expect(errors).toMatch(/^pico: cannot delete \/team\/\S+: permission_denied .*pico delete$/m);
});

test.each([
  ["-b 0", 2, '--record-size "0" is not a size from 1 byte to 64MiB'],
  ["-d 0.5", 2, '--duration "0.5" is not a duration from 1s to 7d'],
  ["--warmup soon", 2, '--warmup "soon" is not a duration'],
  ["-w 0", 2, '--in-flight "0" is not an integer from 1 to 10000'],
  ["-n 10001", 2, '--batch "10001" is not an integer from 1 to 10000'],
  ["-t 1,5", 2, '--target-mibps "1,5" is not a rate'],
  ["--output csv", 2, '--output "csv" is not valid; use one of text, json'],
  ["--segments 4..2", 2, '--segments "4..2" is not a range'],
  ["--prefix /a/../", 2, '--prefix "/a/../" cannot start a stream name'],
  ["--prefix http://h/x", 2, "--prefix is a URL"],
  ["-b 1MiB -n 65", 2, "--batch 65 times --record-size 1048576 is more than a request's 64MiB"],
  ["-b 1MiB -w 2000", 2, "needs more than 1GiB of memory"],
  ["--protocol kafka", 1, "kafka-producer-perf-test.sh"],
  ["--protocol ds --producer", 1, "use --protocol pico"],
  ["--protocol ds -p 2", 1, "use --protocol pico"],
  ["--protocol ds --keys 2", 1, "use --protocol pico"],
])("%s is rejected before any request", async (flags, exitCode, text) => {
  await using proxy = proxyTo(node.pico);
  expect(await startBench(`--endpoint ${proxy.url} ${flags}`).ended).toEqual({
    exitCode,
    output: "",
    errors: expect.stringContaining(text),
  });
  expect(proxy.seen).toEqual([]);
});
