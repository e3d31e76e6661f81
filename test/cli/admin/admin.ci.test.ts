/** `pico admin`: its requests, output and error messages. */

import { describe, expect, test } from "bun:test";
import { describeProgress } from "../../../src/cli/admin/scrub.ts";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { ClusterResponse } from "../../../src/node/admin/schemas/cluster.ts";
import type { ScrubRunResponse } from "../../../src/node/admin/schemas/scrub.ts";
import type { AdminService } from "../../../src/node/admin/service/admin-service.ts";
import { byName } from "../../../src/wire/setting.ts";
import { HEADER_SETTINGS } from "../../../src/wire/stream-settings.ts";
import { openAdmin } from "../../support/admin-listener.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { UNHEARD_NODE } from "../../support/unheard-node.ts";
import { FakeProcess, type FakeProcessOptions } from "../fake-process.ts";

async function run(words: readonly string[], options: FakeProcessOptions = {}) {
  const self = new FakeProcess(options);
  const exitCode = await runProgram(words, self);
  return { exitCode, output: self.outputText, errors: self.errorText };
}

/** Runs one command against an admin listener backed by `source`. */
async function runAgainst(source: Partial<AdminService>, words: readonly string[]) {
  const { listener, address } = openAdmin({ source });
  try {
    return await run(["admin", ...words, "--admin-endpoint", address]);
  } finally {
    await listener.stop(0);
  }
}

/** Starts a server that gives every request the same response, and records the requests. */
function serveResponse(status: number, body: string, headers: Record<string, string> = {}) {
  const requests: { path: string; authorization: string | null }[] = [];
  const server = Bun.serve({
    port: 0,
    hostname: "127.0.0.1",
    development: false,
    fetch(request) {
      requests.push({ path: new URL(request.url).pathname, authorization: request.headers.get("authorization") });
      return new Response(body, { status, headers });
    },
  });
  return { requests, url: `http://127.0.0.1:${server.port}`, [Symbol.asyncDispose]: () => server.stop(true) };
}

test("cluster, nodes and stream describe a running node", async () => {
  await using node = await MemoryNode.start();
  const at = ["--admin-endpoint", node.admin];
  await fetch(`${node.pico}/logs/a%20b`, { method: "PUT", headers: { "content-type": "text/plain" } });
  const epoch = ((await (await fetch(`${node.admin}/admin/cluster`)).json()) as { nodeEpoch: number }).nodeEpoch;
  expect(await run(["admin", "cluster", ...at])).toEqual({
    exitCode: 0,
    output: expect.stringMatching(
      new RegExp(
        `^cluster=test node=1 epoch=${epoch} address=${node.pico} registered=true appliedIndex=\\d+\nstreams=1 objects=0 gcBacklog=0 leaseHolder=(true|false|null) held=false\n$`,
      ),
    ),
    errors: "",
  });
  expect(await run(["admin", "nodes", ...at])).toEqual({
    exitCode: 0,
    output: `node=1 epoch=${epoch} address=${node.pico} slots=1 opening=1 placed=0 recordsPerSec=0 bytesPerSec=0 (this node)\n`,
    errors: "",
  });
  const { output } = await run(["admin", "stream", "logs/a b", ...at]);
  expect(output).toMatch(new RegExp(`^name=/logs/a b id=\\d+ owner=1 address=${node.pico} local=true\n`));
  expect(output).toEndWith("\nstate=opened epoch=1 start=0 end=0 closed=false type=text/plain\n");
  expect(await run(["admin", "stream", "/none", ...at])).toEqual({
    exitCode: 1,
    output: "",
    errors: "pico: 404 Not Found: there is no stream /none\n",
  });
});

test("transactions lists the open ones, and fails if some may be missing", async () => {
  const open = { transactionalId: "a b", state: "open", ageMs: 84, timeoutMs: 1000, streams: ["/x", "/y"], groups: [] } as const;
  expect(await runAgainst({ transactions: async () => ({ transactions: [open], isComplete: true }) }, ["transactions"])).toEqual({
    exitCode: 0,
    output: 'open=1 oldestAgeMs=84\nid="a b" state=open ageMs=84 timeoutMs=1000 streams=/x,/y groups=-\n',
    errors: "",
  });
  expect(await runAgainst({ transactions: async () => ({ transactions: [], isComplete: false }) }, ["transactions"])).toEqual({
    exitCode: 1,
    output: "open=0 oldestAgeMs=-\n",
    errors: expect.stringContaining("a coordinator did not respond"),
  });
});

test("cluster says if its list of transfers may be cut short", async () => {
  await using node = await MemoryNode.start();
  const cluster = (await (await fetch(`${node.admin}/admin/cluster`)).json()) as object;
  const pendingTransfers = Array.from({ length: 100 }, (_, streamId) => ({ streamId, fromNode: 1, toNode: 2 }));
  await using server = serveResponse(200, JSON.stringify({ ...cluster, pendingTransfers }));
  expect((await run(["admin", "cluster", "--admin-endpoint", server.url])).errors).toContain("ends at 100 transfers, so there may be more");
});

test("flags are accepted before the group, before the command and after it", async () => {
  await using node = await MemoryNode.start();
  // A node's response changes with its heartbeats and its log, so replay one fixed response.
  await using server = serveResponse(200, await (await fetch(`${node.admin}/admin/nodes`)).text());
  const variable = { environment: { PICO_ADMIN_ENDPOINT: server.url } };
  const { output } = await run(["admin", "nodes", "--json"], variable);
  expect(JSON.parse(output)).toMatchObject({ nodeCount: 1 });
  for (const words of [
    ["admin", "--json", "nodes"],
    ["--token", "t", "admin", "nodes", "--json"],
    ["admin", "--token", "t", "--json", "nodes"],
  ]) {
    expect(await run(words, variable)).toEqual({ exitCode: 0, output, errors: "" });
  }
  expect((await run(["admin", "--admin-endpoint", server.url, "nodes", "--json"])).output).toBe(output);
  expect(
    (await run(["admin", "nodes", "--admin-endpoint", node.admin], { environment: { PICO_ADMIN_ENDPOINT: "http://127.0.0.1:1" } }))
      .exitCode,
  ).toBe(0);
});

test("--token overrides PICO_ADMIN_TOKEN, which overrides PICO_TOKEN", async () => {
  await using server = serveResponse(404, '{"error":"there is nothing"}');
  const both = { PICO_ADMIN_ENDPOINT: server.url, PICO_ADMIN_TOKEN: "operator", PICO_TOKEN: "client" };
  await run(["admin", "nodes", "--token", "flag"], { environment: both });
  await run(["admin", "nodes"], { environment: both });
  await run(["admin", "nodes"], { environment: { PICO_ADMIN_ENDPOINT: server.url, PICO_TOKEN: "client" } });
  await run(["admin", "nodes"], { environment: { PICO_ADMIN_ENDPOINT: server.url } });
  expect(server.requests.map(({ authorization }) => authorization)).toEqual(["Bearer flag", "Bearer operator", "Bearer client", null]);
  expect(await run(["admin", "nodes"], { environment: { PICO_ADMIN_TOKEN: "" } })).toMatchObject({
    exitCode: 2,
    errors: expect.stringContaining("PICO_ADMIN_TOKEN"),
  });
});

test("nodes prints - for a missing address, and notes ended and omitted nodes on stderr", async () => {
  const node = { ...UNHEARD_NODE, slots: 0, state: "ended" as const };
  const nodes = () => ({ nodes: [{ ...node, nodeId: 2, local: false }], nodeCount: 3 });
  expect(await runAgainst({ nodes }, ["nodes"])).toEqual({
    exitCode: 0,
    output: "node=2 epoch=5 address=- slots=0 opening=0 placed=0 recordsPerSec=- bytesPerSec=-\n",
    errors: "pico: node 2 is not running: it was stopped, or died and was recovered\npico: there are 2 more nodes\n",
  });
});

test("unresponsive nodes, fenced nodes and a drain without a target are reported on stderr", async () => {
  const live = { ...UNHEARD_NODE, nodeId: 1, state: "live" as const, slots: 1, openingCount: 1, heartbeatAgeMs: 1999 };
  const notesOn = async (...nodes: ReturnType<AdminService["nodes"]>["nodes"]) =>
    (await runAgainst({ nodes: () => ({ nodes, nodeCount: nodes.length }) }, ["nodes"])).errors;
  expect(await notesOn(live, { ...live, slots: 0 })).toBe("");
  expect(await notesOn(live, { ...live, nodeId: 2, heartbeatAgeMs: 15_287 })).toBe("pico: node 2 has sent no heartbeat for 15 s\n");
  expect(await notesOn(live, { ...live, nodeId: 2, state: "fenced" })).toStartWith("pico: node 2 is fenced");
  expect(await notesOn({ ...live, slots: 0 }, { ...live, state: "ended" })).toContain("none can be drained");
  expect(await notesOn({ ...live, unreachableFrom: [3, 4] })).toContain("is unreachable at - from nodes 3, 4, and gets no streams");
  expect(await notesOn({ ...live, slots: 0, openingCount: 0 })).toBe("");
});

test("--long adds node status, failovers and stream moves", async () => {
  const status = { heartbeatAgeMs: 412, openStreams: 7, backlogBytes: 4096, appliedIndex: 12, recoveringNode: 3 };
  const known = {
    ...UNHEARD_NODE,
    ...status,
    appendRecordsPerSec: 12.5,
    appendBytesPerSec: 800,
    kafkaAddress: "10.0.0.2:9092",
    zone: null,
    unreachableFrom: [],
    nodeId: 2,
    slots: 1,
    state: "live" as const,
  };
  const gone = { ...UNHEARD_NODE, nodeId: 3, slots: 1, state: "fenced" as const };
  expect((await runAgainst({ nodes: () => ({ nodes: [known, gone], nodeCount: 2 }) }, ["nodes", "--long"])).output).toBe(
    [
      "node=2 epoch=5 address=- slots=1 opening=0 placed=0 recordsPerSec=12.5 bytesPerSec=800 kafka=10.0.0.2:9092",
      "  state=live heartbeatAgeMs=412 inUse=7 backlog=4096 appliedIndex=12 recovers=3",
      "node=3 epoch=5 address=- slots=1 opening=0 placed=0 recordsPerSec=- bytesPerSec=-",
      "  state=fenced heartbeatAgeMs=null inUse=null backlog=null appliedIndex=null recovers=-",
      "",
    ].join("\n"),
  );

  await using node = await MemoryNode.start();
  const cluster = (await (await fetch(`${node.admin}/admin/cluster`)).json()) as typeof ClusterResponse.static;
  const failover = { nodeId: 2, nodeEpoch: 5, streamCount: 3, fencedByNode: 1, fencedAtMs: 1000, recoveredAtMs: 3100, heirNode: 1 };
  const failovers = [{ ...failover, fencedAtMs: 9000, recoveredAtMs: null, heirNode: null }, failover];
  const moves = [{ fromNode: 1, toNode: 2, streamCount: 60, firstAtMs: 5000, lastAtMs: 6000 }];
  const source = { cluster: () => ({ ...cluster, failovers, moves }) };
  expect((await runAgainst(source, ["cluster", "--long"])).output.split("\n").slice(2)).toEqual([
    "failover node=2 streams=3 by=1 at=1970-01-01T00:00:09.000Z recovered=- heir=-",
    "failover node=2 streams=3 by=1 at=1970-01-01T00:00:01.000Z recovered=1970-01-01T00:00:03.100Z heir=1",
    "moved streams=60 from=1 to=2 at=1970-01-01T00:00:06.000Z",
    "",
  ]);
  // Without --long there are no extra lines, because scripts treat all remaining lines as transfers.
  expect((await runAgainst(source, ["cluster"])).output.split("\n")).toHaveLength(3);
});

test("--json preserves large integers and unknown fields, indented by two spaces", async () => {
  const nodes = { nodeCount: 0, nodes: [], later: 18446744073709551615n };
  await using server = serveResponse(
    200,
    JSON.stringify(nodes, (_, value) => (typeof value === "bigint" ? `@${value}@` : value)).replace(/"@|@"/g, ""),
  );
  const { output } = await run(["admin", "nodes", "--json", "--admin-endpoint", server.url]);
  expect(output).toBe('{\n  "nodeCount": 0,\n  "nodes": [],\n  "later": 18446744073709551615\n}\n');
});

test("an invalid response or an error status fails with a one-line explanation", async () => {
  for (const [status, body, errors] of [
    [
      200,
      '{"nodes":[{"nodeId":"1"}],"nodeCount":1}',
      /^pico: transport: the response does not match this version of the admin API: \/nodes\/0\/\S+ is .+\n$/,
    ],
    [200, "hello", /^pico: transport: the response is not JSON; check that --admin-endpoint is a node's admin listener\n$/],
    [502, "<html>", /^pico: 502 Bad Gateway: no reason given; is there an admin listener at http:.+\?\n$/],
    [404, '{"error":"not_found","message":"no stream /admin/nodes"}', /^pico: 404 Not Found: no stream \/admin\/nodes\n$/],
    [503, '{"error":"this node is \\u001b[31mstarting"}', /^pico: 503 Service Unavailable: this node is \\u001b\[31mstarting\n$/],
  ] as const) {
    await using server = serveResponse(status, body);
    expect(await run(["admin", "nodes", "--admin-endpoint", server.url])).toEqual({
      exitCode: 1,
      output: "",
      errors: expect.stringMatching(errors),
    });
  }
});

test("a refused connection suggests --admin-endpoint", async () => {
  expect(await run(["admin", "cluster", "--admin-endpoint", "http://127.0.0.1:1"])).toEqual({
    exitCode: 1,
    output: "",
    errors:
      "pico: transport: GET http://127.0.0.1:1/admin/cluster: connection refused; start a node with pico serve, or select another node with --admin-endpoint\n",
  });
});

test("invalid arguments exit with 2 and point to the right help", async () => {
  for (const [words, line] of [
    ["admin clutser", /^pico: unknown command 'clutser' \(Did you mean cluster\?\); see pico admin --help\n$/],
    ["admin nodes x", /^pico: unexpected argument "x": pico admin nodes takes no arguments; see pico admin nodes --help\n$/],
    ["admin stream", /^pico: .+STREAM.+; see pico admin stream --help\n$/],
    ["admin nodes --endpoint http://h", /^pico: --endpoint does not apply to admin commands; .*--admin-endpoint/],
    ["admin nodes --admin-endpoint ftp://h", /^pico: --admin-endpoint "ftp:\/\/h" is not a server URL/],
    ["admin stream /", /^pico: \/ is the list of streams, not a stream\n$/],
  ] as const) {
    expect(await run(words.split(" "))).toEqual({ exitCode: 2, output: "", errors: expect.stringMatching(line) });
  }
  expect(await run(["admin"])).toMatchObject({ exitCode: 2, output: "" });
});

describe("scrub", () => {
  const NONE = { count: 0, items: [] };
  const RUN: ScrubRunResponse = {
    by: "operator",
    verify: false,
    deleteOrphans: false,
    minAgeSeconds: 86_400,
    startedAtMs: 1,
    endedAtMs: 2,
    outcome: "sound",
    error: null,
    progress: { phase: "done", done: 0, total: null },
    keys: 5,
    bytes: 600,
    liveObjects: 3,
    verified: { count: 0, bytes: 0 },
    missing: NONE,
    wrongSize: NONE,
    damaged: NONE,
    orphans: NONE,
    orphanBytes: 0,
    unexplained: NONE,
    deleted: { count: 0, bytes: 0 },
    tooYoung: 0,
    refused: NONE,
    nothingDeletedBecause: null,
  };
  const HEAD = "keys=5 bytes=600 objects=3 verified=0\n";

  /** A node whose scrub reports the next element of `changes` on each poll. */
  function scrubbing(...changes: Partial<ScrubRunResponse>[]) {
    const requests: unknown[] = [];
    let polls = 0;
    const response = () => {
      const run = { ...RUN, ...changes[Math.min(polls, changes.length - 1)] };
      polls += 1;
      return { running: run.outcome === "running", intervalSeconds: 0, run };
    };
    const source: Partial<AdminService> = {
      scrub: response,
      startScrub: (request) => {
        requests.push(request);
        return { running: true, intervalSeconds: 0, run: { ...RUN, endedAtMs: null, outcome: "running" } };
      },
    };
    return { source, requests };
  }

  test("starts a scrub with the given flags, waits for it and prints the result", async () => {
    const { source, requests } = scrubbing({ outcome: "running", endedAtMs: null }, {});
    const counts = "missing=0 wrongSize=0 damaged=0 orphans=0 orphanBytes=0 unexplained=0\n";
    expect(await runAgainst(source, ["scrub"])).toEqual({ exitCode: 0, output: `outcome=sound ${HEAD}${counts}`, errors: "" });
    await runAgainst(source, ["scrub", "--verify", "--delete-orphans", "--min-age", "7200"]);
    expect(requests).toEqual([
      { verify: false, deleteOrphans: false },
      { verify: true, deleteOrphans: true, minAgeSeconds: 7200 },
    ]);
    expect(await runAgainst(source, ["scrub", "--min-age", "60"])).toMatchObject({ exitCode: 2, output: "" });
    expect(requests.length).toBe(2);
  });

  test("corruption or a failed scrub exits with 1 and prints one line per finding", async () => {
    const { source } = scrubbing({
      outcome: "damage",
      deleteOrphans: true,
      nothingDeletedBecause: "damage",
      missing: { count: 2, items: [{ key: "c/data/a/1", bytes: 7 }] },
      wrongSize: { count: 1, items: [{ key: "c/data/a/2", expectedBytes: 8, foundBytes: 9 }] },
      damaged: { count: 1, items: [{ key: "c/data/a/3", what: "bytes 0 to 8" }] },
      orphans: { count: 1, items: [{ key: "c/data/a/4", bytes: 3, modifiedAtMs: 1, reason: "removed_object" }] },
      orphanBytes: 3,
      unexplained: { count: 1, items: [{ key: "c/x", bytes: 3, modifiedAtMs: 1, reason: "unknown_kind" }] },
      refused: { count: 1, items: [{ key: "c/data/a/5", code: "AccessDenied", message: "no" }] },
    });
    expect(await runAgainst(source, ["scrub"])).toEqual({
      exitCode: 1,
      errors: "",
      output: [
        `outcome=damage ${HEAD}missing=2 wrongSize=1 damaged=1 orphans=1 orphanBytes=3 unexplained=1`,
        "deleted=0 deletedBytes=0 tooYoung=0 refused=1 keptBecause=damage",
        "missing c/data/a/1 bytes=7",
        "missing ... 1 more",
        "wrongSize c/data/a/2 expected=8 found=9",
        "damaged c/data/a/3 bytes 0 to 8",
        "unexplained c/x bytes=3 reason=unknown_kind",
        "orphan c/data/a/4 bytes=3 reason=removed_object",
        "refused c/data/a/5 AccessDenied: no",
        "",
      ].join("\n"),
    });
    const failed = await runAgainst(scrubbing({ outcome: "failed", error: "the store is down" }).source, ["scrub"]);
    expect([failed.exitCode, failed.output.split("\n")[2]]).toEqual([1, "error the store is down"]);
  });

  test("fails if the node forgets the scrub or reports a different one", async () => {
    const { source } = scrubbing({ outcome: "running", endedAtMs: null });
    for (const run of [null, { ...RUN, startedAtMs: 7 }]) {
      let polls = 0;
      const scrub = () => (polls++ === 0 && source.scrub !== undefined ? source.scrub() : { running: false, intervalSeconds: 0, run });
      for (const words of [["scrub"], ["scrub", "--json"]]) {
        const { exitCode, output, errors } = await runAgainst({ ...source, scrub }, words);
        expect([exitCode, output]).toEqual([1, ""]);
        expect(errors).toContain("--admin-endpoint");
      }
    }
  });

  test("--show starts no scrub, --json prints the response, and a running scrub is a conflict", async () => {
    const { source, requests } = scrubbing({ outcome: "running", endedAtMs: null });
    expect(await runAgainst(source, ["scrub", "--show"])).toMatchObject({
      exitCode: 0,
      output: expect.stringMatching(/^outcome=running /),
    });
    expect(JSON.parse((await runAgainst(source, ["scrub", "--show", "--json"])).output)).toMatchObject({ running: true });
    expect(requests).toEqual([]);
    const none = await runAgainst({ scrub: () => ({ running: false, intervalSeconds: 0, run: null }) }, ["scrub", "--show"]);
    expect(none).toEqual({ exitCode: 0, output: "", errors: "pico: no scrub has run since the node started\n" });
    expect(await runAgainst({ startScrub: () => null }, ["scrub"])).toEqual({
      exitCode: 1,
      output: "",
      errors: "pico: 409 Conflict: a scrub is already running on this node; GET /admin/scrub shows its progress\n",
    });
  });

  test("a flag that would have no effect is rejected before any request, naming both flags", async () => {
    const { source, requests } = scrubbing({});
    const polls: string[] = [];
    const scrub = () => {
      polls.push("poll");
      return { running: false, intervalSeconds: 0, run: null };
    };
    for (const [words, flags] of [
      [
        ["--show", "--verify"],
        ["--show", "--verify"],
      ],
      [
        ["--delete-orphans", "--show"],
        ["--show", "--delete-orphans"],
      ],
      [
        ["--show", "--min-age", "7200"],
        ["--show", "--min-age"],
      ],
      [
        ["--min-age", "7200"],
        ["--min-age", "--delete-orphans"],
      ],
      [
        ["--verify", "--min-age", "86400"],
        ["--min-age", "--delete-orphans"],
      ],
    ] as const) {
      const { exitCode, output, errors } = await runAgainst({ ...source, scrub }, ["scrub", ...words]);
      expect([words, exitCode, output, flags.filter((flag) => !errors.includes(flag))]).toEqual([words, 2, "", []]);
    }
    expect([requests, polls]).toEqual([[], []]);
  });

  test("shows progress on a terminal", async () => {
    const progress = (phase: "list" | "verify", done: number, total: number | null) =>
      describeProgress({ progress: { phase, done, total } });
    expect(progress("list", 1, null)).toBe("list  1 key");
    expect(progress("verify", 512, 1024)).toBe("verify  [############............]  50 %  512 bytes of 1.0 KiB");
    expect(progress("verify", 0, 0)).toBe("verify  [########################]  100 %  0 bytes of 0 bytes");
    const { listener, address } = openAdmin({ source: scrubbing({ outcome: "running", endedAtMs: null }, {}).source });
    const { errors, exitCode } = await run(["admin", "scrub", "--admin-endpoint", address], { isErrorsTerminal: true });
    await listener.stop(0);
    expect([exitCode, errors]).toEqual([0, "\r\u001b[Kdone  0 keys\r\u001b[K"]);
  });
});

test("gc holds and releases garbage collection, and reports its status", async () => {
  await using node = await MemoryNode.start();
  const gc = (...words: string[]) => run(["admin", "gc", ...words, "--admin-endpoint", node.admin]);
  expect(await gc("status")).toEqual({ exitCode: 0, output: "gcBacklog=0 refused=0 refusedSegments=0 held=false\n", errors: "" });
  expect((await gc("hold", "--for", "90m")).output).toMatch(/^held=until 20\d\d-.*Z\n$/);
  expect((await gc("status")).output).toMatch(/held=until 20\d\d-.*Z\n$/);
  const cluster = (await (await fetch(`${node.admin}/admin/cluster`)).json()) as { gc: { heldUntilMs: number }; mirror: null };
  expect(cluster.gc.heldUntilMs).toBeGreaterThan(1_700_000_000_000);
  expect(cluster.mirror).toBeNull();
  const heldUntil = new Date(cluster.gc.heldUntilMs).toISOString();
  expect((await run(["admin", "cluster", "--admin-endpoint", node.admin])).output).toEndWith(` held=until ${heldUntil}\n`);
  expect(await gc("release")).toEqual({ exitCode: 0, output: "held=false\n", errors: "" });
  expect((await gc("status")).output).toContain("held=false");
  // The same happens after a backup that outlasted its hold.
  expect(await gc("release")).toMatchObject({
    exitCode: 1,
    output: "held=false\n",
    errors: expect.stringContaining("no GC hold was active"),
  });
  for (const time of ["8d", "0s", "1", "-1h", "1w"]) {
    expect(await gc("hold", `--for=${time}`)).toMatchObject({
      exitCode: 2,
      output: "",
      errors: expect.stringContaining(`--for "${time}"`),
    });
  }
  for (const body of [
    "",
    "{}",
    '{"holdSeconds":0}',
    '{"holdSeconds":604801}',
    '{"release":false}',
    '{"release":true,"holdSeconds":5}',
    "x",
  ]) {
    const response = await fetch(`${node.admin}/admin/gc`, { method: "POST", headers: { "content-type": "application/json" }, body });
    expect([body, response.status]).toEqual([body, 400]);
  }
});

test("transfer reports acceptance, and with --wait --json completion followed by the response", async () => {
  const requests: unknown[] = [];
  let polls = 0;
  const source: Partial<AdminService> = {
    transfer: async (request) => {
      requests.push(request);
      return { stream: request.stream, streamId: 7, toNode: request.toNode, pending: true };
    },
    stream: async () => {
      polls += 1;
      return { ...MOVED, nodeId: polls < 3 ? 1 : 2, pendingTransfer: polls < 3 ? { fromNode: 1, toNode: 2 } : null };
    },
  };
  expect(await runAgainst(source, ["transfer", "logs/app", "--to-node", "2"])).toEqual({
    exitCode: 0,
    output: "",
    errors: "transfer accepted stream=/logs/app id=7 to=2\n",
  });
  expect(requests).toEqual([{ stream: "/logs/app", toNode: 2 }]);
  const waited = await runAgainst(source, ["transfer", "/logs/app", "--to-node", "2", "--wait", "--json"]);
  expect(waited).toMatchObject({ exitCode: 0, errors: "transfer accepted stream=/logs/app id=7 to=2\ntransfer complete\n" });
  expect(JSON.parse(waited.output)).toEqual({ stream: "/logs/app", streamId: 7, toNode: 2, pending: true });
  expect(polls).toBe(3);
  expect(await runAgainst(source, ["transfer", "/a"])).toMatchObject({ exitCode: 2, errors: expect.stringContaining("--to-node") });
});

test("transfer and stream pass --segment on, and print it after the topic's name", async () => {
  const requests: unknown[] = [];
  const source: Partial<AdminService> = {
    transfer: async (request) => ({ ...request, streamId: 7, pending: true }),
    stream: async (...request) => {
      requests.push(request);
      return { ...MOVED, name: "segment 3 of /orders", topic: { name: "/orders", segment: 3 }, nodeId: 2 };
    },
  };
  expect(await runAgainst(source, ["transfer", "/orders", "--segment", "3", "--to-node", "2", "--wait"])).toMatchObject({
    exitCode: 0,
    errors: "transfer accepted stream=/orders segment=3 id=7 to=2\ntransfer complete\n",
  });
  expect((await runAgainst(source, ["stream", "/orders", "--segment", "3"])).output).toStartWith("name=/orders segment=3 id=");
  expect(requests).toEqual([
    ["/orders", 3, null],
    ["/orders", 3, null],
  ]);
  expect((await runAgainst(source, ["stream", "/orders", "--segment", "x"])).exitCode).toBe(2);
});

test("transfer --wait fails immediately if the transfer ends with the stream on another node", async () => {
  const source: Partial<AdminService> = {
    transfer: async ({ toNode }) => ({ stream: "/logs/app", streamId: 7, toNode, pending: true }),
    stream: async () => ({ ...MOVED, nodeId: 3 }),
  };
  expect(await runAgainst(source, ["transfer", "/logs/app", "--to-node", "2", "--wait"])).toMatchObject({
    exitCode: 1,
    errors: expect.stringContaining("is not on node 2: the transfer was abandoned"),
  });
});

test("set-slots and remove-node report the node, support --json and reject invalid arguments", async () => {
  const node = UNHEARD_NODE;
  const source: Partial<AdminService> = {
    setSlots: async (nodeId, slots) => ({ ...node, nodeId, slots, state: "live" }),
    removeNode: async (nodeId) => {
      if (nodeId === 1) throw new PicoError("conflict", "node 1 at http://127.0.0.1:4437 is live; stop it first");
      return { nodeId, removed: true };
    },
  };
  expect(await runAgainst(source, ["set-slots", "2", "--slots", "0"])).toEqual({ exitCode: 0, output: "", errors: "node=2 slots=0\n" });
  expect(JSON.parse((await runAgainst(source, ["set-slots", "2", "--slots", "4", "--json"])).output)).toMatchObject({
    nodeId: 2,
    slots: 4,
  });
  expect(await runAgainst(source, ["remove-node", "3"])).toEqual({ exitCode: 0, output: "", errors: "removed node=3\n" });
  expect(JSON.parse((await runAgainst(source, ["remove-node", "3", "--json"])).output)).toEqual({ nodeId: 3, removed: true });
  expect(await runAgainst(source, ["remove-node", "1"])).toEqual({
    exitCode: 1,
    output: "",
    errors: "pico: 409 Conflict: node 1 at http://127.0.0.1:4437 is live; stop it first\n",
  });
  for (const words of [
    ["set-slots", "2"],
    ["set-slots", "x", "--slots", "1"],
    ["set-slots", "2", "--slots=-1"],
    ["remove-node", "1.5"],
  ]) {
    expect([words, (await runAgainst(source, words)).exitCode]).toEqual([words, 2]);
  }
});

const MOVED: Awaited<ReturnType<AdminService["stream"]>> & object = {
  name: "/logs/app",
  streamId: 7,
  topic: null,
  ownerNodeId: 2,
  ownerAdvertisedAddress: "",
  ownerLocal: false,
  contentType: "text/plain",
  kafkaTopic: null,
  ttlSeconds: null,
  expiresAtMs: null,
  ...byName(HEADER_SETTINGS, (setting) => setting.default),
  closed: false,
  state: "opened",
  epoch: 2,
  nodeId: 2,
  startOffset: 0,
  endOffset: 0,
  pendingTransfer: null,
  createdAtMs: 0,
  deadlineMs: null,
  deleted: false,
  fork: null,
  forks: { count: 0, items: [] },
  objects: { coveringCount: 0, isComplete: true, items: [] },
  serving: null,
};

test("gc hold warns if it shortens the current hold", async () => {
  await using node = await MemoryNode.start();
  const hold = (time: string) => run(["admin", "gc", "hold", "--for", time, "--admin-endpoint", node.admin]);
  for (const time of ["1h", "6h"]) expect(await hold(time)).toMatchObject({ exitCode: 0, errors: "" });
  expect(await hold("1h")).toMatchObject({ exitCode: 0, errors: expect.stringContaining("replaces a longer one") });
});

test("transfer and set-slots print the node's warning", async () => {
  const warning = "node 2 has no Pico listener";
  const node = {
    ...UNHEARD_NODE,
    nodeId: 1,
    nodeEpoch: 1,
    advertisedAddress: null,
    slots: 0,
    local: true,
    openingCount: 1,
    placedCount: 0,
  };
  const source: Partial<AdminService> = {
    transfer: async () => ({ stream: "/a", streamId: 1, toNode: 2, pending: true, warning }),
    setSlots: async () => ({ ...node, state: "live", warning }),
  };
  for (const command of ["transfer /a --to-node 2", "set-slots 1 --slots 0"]) {
    expect(await runAgainst(source, command.split(" "))).toMatchObject({ exitCode: 0, errors: expect.stringContaining(warning) });
  }
});
