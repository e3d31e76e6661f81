import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { STREAM_PERMISSIONS } from "../../../../src/domain/auth/scope.ts";
import { Server } from "../../../cli/copy/servers.ts";
import { ALL, AUTH, issue, ok, ROOT, send, sign } from "../../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

setDefaultTimeout(180_000);

const OLD_MS = 1_700_000_000_000;

let node: MemoryNode;
let server: Server;

beforeAll(async () => {
  node = await MemoryNode.start();
  server = new Server(node.pico);
});
afterAll(() => node[Symbol.asyncDispose]());

function recordAt(seq: number, changes: object = {}) {
  return { seq, timestamp: OLD_MS + seq, body: `record ${seq}`, ...changes };
}

async function copy(path: string, part: object): Promise<string> {
  const response = await server.request("POST", `/_sys/copy${path}`, part);
  return response.ok ? String(response.status) : `${response.status} ${((await response.json()) as { message: string }).message}`;
}

test("records keep their offsets, times, keys and headers, and the other offsets become gaps", async () => {
  await server.succeed("create", "/kept");
  const far = 2 ** 32 + 5;
  const records = [
    recordAt(3, { key: "a", headers: [{ name: "pico-subject", value: "ada" }] }),
    recordAt(4, { timestamp: OLD_MS + 3, event_time: 0, body: null }),
    recordAt(5, { timestamp: OLD_MS + 3, event_time: OLD_MS - 9, key_b64: "/w==" }),
    recordAt(9),
    recordAt(far),
  ];
  expect(await copy("/kept", { from: 0, next: far + 3, records })).toBe("204");
  expect(await server.records("/kept")).toEqual(records);
  expect(await server.extent("/kept")).toEqual([0, far + 3]);
  expect(await server.json("GET", `/kept?since=${OLD_MS + 4}&count=1`)).toMatchObject([{ seq: 9 }]);
});

test("a part that does not start at the tail stores nothing", async () => {
  await server.succeed("create", "/twice");
  const part = { from: 0, next: 2, records: [recordAt(1)] };
  expect(await copy("/twice", part)).toBe("204");
  expect(await copy("/twice", part)).toStartWith("412 the tail is 2, not 0");
  expect(await copy("/twice", { from: 3, next: 4, records: [recordAt(3)] })).toStartWith("412 the tail is 2, not 3");
  expect(await server.bodies("/twice")).toEqual(["record 1"]);
});

test("append times neither decrease nor lie in the future", async () => {
  await server.succeed("create", "/times");
  const records = [recordAt(0), recordAt(1, { timestamp: 5 }), recordAt(2, { timestamp: 2 ** 50 })];
  expect(await copy("/times", { from: 0, next: 3, records })).toBe("204");
  const [first, second, third] = (await server.records("/times")).map(({ timestamp }) => timestamp);
  expect([first, second]).toEqual([OLD_MS, OLD_MS]);
  expect(third).toBeLessThan(Date.now() + 60_000);
});

test("with append, each producer continues at its own position in its original", async () => {
  await server.succeed("create", "/added");
  await server.append("/added", "own");
  const part = { from: 0, next: 9, records: [recordAt(4, { event_time: 7 }), recordAt(8)], producer: "a", append: true };
  expect(await copy("/added", part)).toBe("204");
  expect(await copy("/added", { ...part, next: 20 })).toStartWith("412 the producer's position in the original is 9, not 0");
  expect(await copy("/added", { ...part, records: [recordAt(1)], producer: "b" })).toBe("204");
  const records = await server.records("/added");
  expect(records.map(({ seq, body }) => `${seq} ${body}`)).toEqual(["0 own", "1 record 4", "2 record 8", "3 record 1"]);
  expect(records[1]?.event_time).toBe(7);
});

test("an invalid part is rejected with the member's name", async () => {
  await server.succeed("create", "/strict", "--partitions", "2");
  await server.succeed("create", "/elastic", "--segments", "1..2");
  const valid = { from: 0, next: 2, records: [recordAt(0)] };
  const cases: [object, string][] = [
    [{ from: -1 }, "from must be an integer"],
    [{ next: 2 ** 53 - 1 }, "next must be an integer"],
    [{ records: [recordAt(1), recordAt(1)] }, "records[1].seq must be at least 2"],
    [{ records: [recordAt(2)] }, "records[0].seq must be at least 0, and below next (2)"],
    [{ records: [recordAt(0, { timestamp: "now" })] }, "records[0].timestamp must be an integer"],
    [{ records: [recordAt(0, { payload: { url: "/_sys/payloads/1" } })] }, "records[0].payload must be the ticket"],
    [{ append: true }, "producer must be a name"],
  ];
  for (const [change, message] of cases) expect(await copy("/strict?partition=1", { ...valid, ...change })).toStartWith(`400 ${message}`);
  expect(await copy("/strict", valid)).toStartWith("400 a copy applies to one partition");
  expect(await copy("/elastic", valid)).toStartWith("400 append must be true");
  expect(await copy("/elastic?segment=0", valid)).toStartWith("400 /elastic is an elastic topic");
  expect(await copy("/missing", valid)).toStartWith("404");
  expect(await server.extent("/strict?partition=1")).toEqual([0, 0]);
});

test("only a stored token with every operation on every stream may copy", async () => {
  await using secure = await MemoryNode.start({ auth: AUTH });
  await ok(ROOT, `${secure.pico}/a/s`, { method: "PUT" });
  const body = JSON.stringify({ from: 0, next: 0, records: [] });
  const statusWith = async (token: string) => (await send(token, `${secure.pico}/_sys/copy/a/s`, { method: "POST", body })).status;
  const everything = { groups: { stream: ALL }, audiences: ["pico"], streams: [{ prefix: "/" }] } as const;
  expect(await statusWith(await issue(secure, everything))).toBe(204);
  expect(await statusWith(await issue(secure, { ...everything, streams: [{ prefix: "/a/" }] }))).toBe(403);
  expect(await statusWith(await issue(secure, { ops: ["append"], audiences: ["pico"], streams: [{ prefix: "/" }] }))).toBe(403);
  expect(await statusWith(await sign(secure, ROOT, { streams: everything.streams, ops: STREAM_PERMISSIONS, subject: "ada" }))).toBe(403);
});
