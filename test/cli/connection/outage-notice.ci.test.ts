/** `--retry-sec` applies once the server has responded, whatever the status of its first response. */
import { expect, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { FaultProxy, type ProxyRule } from "../../client/fault-proxy.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { FakeProcess } from "../fake-process.ts";

const BUSY = { kind: "answer", status: 503, headers: { "retry-after": "0" }, body: '{"error":"unavailable","message":"later"}' } as const;
const PROTOCOLS = ["pico", "ds"] as const;

/** Runs one command through a proxy to a node whose stream `/s` holds the record `a`, and is closed if `isClosed`. */
async function run(protocol: "pico" | "ds", words: readonly string[], rule: ProxyRule, isClosed = false) {
  await using node = await MemoryNode.start();
  await fetch(`${node.pico}/s`, { method: "PUT", headers: { "content-type": "text/plain" } });
  await fetch(`${node.pico}/s`, { method: "POST", headers: isClosed ? { "pico-closed": "true" } : {}, body: "a" });
  const proxy = await FaultProxy.start(protocol === "pico" ? node.pico : node.durableStreams, rule);
  try {
    const self = new FakeProcess({ environment: { PICO_ENDPOINT: proxy.url }, input: "b\n" });
    const exitCode = await runProgram(["--protocol", protocol, ...words], self);
    const page = (await (await fetch(`${node.pico}/s?seq=0`)).json()) as { body: string }[];
    const records = page.map(({ body }) => body).join("");
    return { exitCode, output: self.outputText, errors: self.errorText, records, requests: proxy.requests.length };
  } finally {
    await proxy.close();
  }
}

const busyAtFirst: ProxyRule = (_, index) => (index < 3 ? BUSY : { kind: "pass" });

test.each(PROTOCOLS)("over %s, a first request that finds the server busy is retried", async (protocol) => {
  const read = await run(protocol, ["read", "/s"], busyAtFirst);
  expect(read).toMatchObject({ exitCode: 0, output: expect.stringMatching(/^\S+\ta\n$/), errors: "", requests: 4 });
  const tail = await run(protocol, ["tail", "-f", "/s"], busyAtFirst, true);
  expect(tail).toMatchObject({ exitCode: 0, output: "", errors: "" });
  const append = await run(protocol, ["append", "/s"], busyAtFirst);
  expect(append).toMatchObject({ exitCode: 0, errors: expect.stringContaining("next="), records: "ab" });
});

test.each(PROTOCOLS)("over %s, a command without --retry-sec retries a node's 503, but not a gateway's", async (protocol) => {
  for (const verb of ["head", "close"]) expect(await run(protocol, [verb, "/s"], busyAtFirst)).toMatchObject({ exitCode: 0 });
  expect(await run(protocol, ["close", "/s"], () => BUSY)).toMatchObject({ exitCode: 1, requests: 5 });
  expect(await run(protocol, ["close", "/s"], () => ({ ...BUSY, body: "no server" }))).toMatchObject({ exitCode: 1, requests: 1 });
});

test.each(PROTOCOLS)("over %s, retries stop after --retry-sec, and 0 disables them", async (protocol) => {
  const everBusy: ProxyRule = () => BUSY;
  for (const verb of ["read", "tail", "append"]) {
    const result = await run(protocol, [verb, "/s", "--retry-sec", "0"], everBusy);
    expect([verb, result]).toEqual([verb, expect.objectContaining({ exitCode: 1, output: "", records: "a", requests: 1 })]);
  }
  const { exitCode, errors, requests } = await run(protocol, ["read", "/s", "--retry-sec", "2"], everBusy);
  expect({ exitCode, errors }).toEqual({ exitCode: 1, errors: expect.stringContaining(`later (${requests} attempts)\n`) });
  expect(requests).toBeGreaterThan(1);
  // Retry-After exceeds the time left, so there is no retry.
  const later: ProxyRule = () => ({ ...BUSY, headers: { "retry-after": "61" } });
  const deferred = await run(protocol, ["read", "/s", "--retry-sec", "60"], later);
  expect(deferred).toMatchObject({ exitCode: 1, requests: 1, errors: expect.stringContaining("later; retry after 61 s\n") });
});

test.each(PROTOCOLS)("over %s, an address that has never responded fails immediately", async (protocol) => {
  for (const verb of ["read", "tail", "append"]) {
    const { exitCode, errors, requests } = await run(protocol, [verb, "/s"], () => ({ kind: "drop" }));
    expect([verb, exitCode, requests, errors]).toEqual([verb, 1, 1, expect.not.stringMatching(/retrying|attempts/)]);
  }
  const restarted: ProxyRule = (_, index) => (index === 0 ? BUSY : index < 3 ? { kind: "drop" } : { kind: "pass" });
  expect(await run(protocol, ["read", "/s"], restarted)).toMatchObject({ exitCode: 0, requests: 4 });
});
