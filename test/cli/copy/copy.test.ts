/** `pico copy` between two nodes. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { HASH_SPACE, hashKey } from "../../../src/domain/key-hash.ts";
import { AUTH, issue, ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { type CommandEnd, proxyTo, remedyOf, Server } from "./servers.ts";

setDefaultTimeout(180_000);

const DAY_MS = 86_400_000;
/** Three parts. */
const MANY = Array.from({ length: 4200 }, (_, at) => `k${at % 7}=${at}`);

let nodes: MemoryNode[];
let old: Server;
let here: Server;

beforeAll(async () => {
  nodes = [await MemoryNode.start(), await MemoryNode.start()];
  [old, here] = nodes.map(({ pico }) => new Server(pico)) as [Server, Server];
});
afterAll(() => Promise.all(nodes.map((node) => node[Symbol.asyncDispose]())));

function copy(name: string, ...flags: string[]): Promise<CommandEnd> {
  return here.pico(["copy", name, "--from", old.url, ...flags]);
}

async function copied(name: string, ...flags: string[]): Promise<string> {
  return here.succeed("copy", name, "--from", old.url, ...flags);
}

async function fill(server: Server, name: string, texts: readonly string[], ...flags: string[]): Promise<void> {
  await server.succeed("create", name, ...flags);
  if (texts.length > 0) await server.append(name, ...texts);
}

/** Runs a copy whose second part is stored without a response, after which the command ends. */
async function interrupt(name: string, ...flags: string[]): Promise<void> {
  let count = 0;
  using proxy = proxyTo(here.url, async (pass) => {
    count += 1;
    if (count === 1) return pass();
    if (count === 2) await pass();
    return new Response(null, { status: 502 });
  });
  expect(await copy(name, ...flags, "--endpoint", proxy.url, "--retry-sec", "0")).toMatchObject({ exitCode: 1 });
}

/** The bodies of each key, in order. */
function byKey(bodies: readonly unknown[]) {
  return Object.groupBy(bodies, (body) => String(body).split("=")[0] ?? "");
}

describe("a copy at the original's offsets", () => {
  test("has a topic's records, trim points, settings, groups and close", async () => {
    await fill(old, "/orders", MANY.slice(0, 60), "--partitions", "3", "--retention", "7d", "--content-type", "text/plain");
    await old.json("PATCH", "/_streams/orders", { compactMinLagMs: 5000, kafkaMaxMessageBytes: 99_000 });
    await old.append("/orders?partition=1", "a=1", "b=2", "c=3");
    await old.payloads.trim("/orders?partition=1", 2);
    await old.succeed("group", "reset", "billing", "/orders", "--to", "end");
    await old.append("/orders", "k1=late");
    await old.succeed("close", "/orders");

    expect(await copied("/orders")).toBe("copied 62 records to /orders, at their offsets\ngroup billing continues where it was\n");
    for (const path of [0, 1, 2].map((partition) => `/orders?partition=${partition}`)) {
      expect(await here.records(path)).toEqual(await old.records(path));
      expect(await here.extent(path)).toEqual(await old.extent(path));
    }
    for (const path of ["/_streams/orders", "/_groups/billing/offsets"])
      expect(await here.json("GET", path)).toEqual(await old.json("GET", path));
    expect(await here.json("GET", "/_sys/topics/orders")).toMatchObject({ closed: true });
    expect(await copied("/orders")).toBe("copied 0 records to /orders, at their offsets\n");
  });

  test("continues after an interruption and after growth, and never moves a group back or trims a record", async () => {
    await fill(old, "/growing", MANY);
    await old.json("PUT", "/_groups/slow/offsets", { offsets: { "/growing": { position: 5 } } });
    await interrupt("/growing");
    expect(await copied("/growing")).toStartWith("copied 104 records");
    await here.json("PUT", "/_groups/slow/offsets", { offsets: { "/growing": { position: 9 } } });
    await old.payloads.trim("/growing", MANY.length);
    await old.append("/growing", "new");
    expect(await copied("/growing")).toBe("copied 1 record to /growing, at their offsets\n");
    expect(await here.bodies("/growing")).toEqual([...MANY, "new"]);
    expect(await here.json("GET", "/_groups/slow/offsets")).toMatchObject({ offsets: { "/growing": { position: 9 } } });
  });

  test("stores a part once if its response is lost, and stops at a foreign append", async () => {
    await fill(old, "/raced", MANY);
    let count = 0;
    using proxy = proxyTo(here.url, async (pass) => {
      count += 1;
      if (count === 3) await here.append("/raced", "foreign");
      const response = await pass();
      return count === 1 ? new Response(null, { status: 502 }) : response;
    });
    const end = await copy("/raced", "--endpoint", proxy.url);
    expect(end.errors).toContain("stopped after 2048 records");
    expect(end.errors).not.toContain("pico delete");
    await here.follow(remedyOf(end, "To add the missing records"));
    expect(await here.bodies("/raced")).toEqual(MANY.toSpliced(2048, 0, "foreign"));
  });

  test("uploads payloads, and keeps the times of later records as event times", async () => {
    await fill(old, "/videos", ["before"]);
    await old.payloads.store("/videos", "a film");
    await old.append("/videos", "after");
    expect(await copied("/videos")).toContain("2 records got a new append time");
    expect(await copied("/videos")).toStartWith("copied 0 records");
    const [before, , after] = await old.records("/videos");
    const records = await here.records("/videos");
    expect(records).toMatchObject([{ ...before }, { seq: 1 }, { body: "after", event_time: after?.timestamp }]);
    expect(await (await here.request("GET", records[1]?.payload?.url ?? "")).text()).toBe("a film");
  });

  test("splits a page whose escapes would exceed the target's request size", async () => {
    await using small = await MemoryNode.start({ requestBytesMax: 1024 * 1024 });
    const texts = [...Array.from({ length: 5 }, () => "\0".repeat(50_000)), "\0".repeat(500_000)];
    await fill(old, "/zeros", texts);
    const server = new Server(small.pico);
    await server.succeed("copy", "/zeros", "--from", old.url, "--memory-limit", "256MiB");
    expect(await server.bodies("/zeros")).toEqual(texts);
  });

  test("under another name has no groups, and with --no-retention neither retention nor TTL", async () => {
    await fill(old, "/brief", ["one"], "--retention", "1h", "--ttl", "3600");
    await old.succeed("group", "reset", "readers", "/brief", "--to", "end");
    await copied("/brief", "--as", "/same");
    await copied("/brief", "--as", "/lasting", "--no-retention");
    const limitsOf = async (name: string) => {
      const { headers } = await here.request("HEAD", name);
      return [headers.get("pico-retention-ms"), headers.get("pico-ttl")];
    };
    expect([await limitsOf("/same"), await limitsOf("/lasting")]).toEqual([
      ["3600000", "3600"],
      [null, null],
    ]);
    expect(await here.json("GET", "/_groups/readers/offsets")).toEqual({ offsets: {} });
  });

  test("fills an empty stream that a client has created, and gives it the original's type", async () => {
    await fill(old, "/typed", ["one"], "--content-type", "text/plain");
    await here.json("PUT", "/typed");
    await copied("/typed");
    expect(await here.json("GET", "/_streams/typed")).toMatchObject({ contentType: "text/plain" });
    expect(await here.records("/typed")).toEqual(await old.records("/typed"));
  });

  test("of a protected original is trimmed before it is protected, and can be repeated", async () => {
    await fill(old, "/ledger", ["a=1", "b=2"], "--retention", "30d", "--compact");
    await old.payloads.trim("/ledger", 1);
    await old.json("PATCH", "/_streams/ledger", { protected: true });
    await copied("/ledger");
    await old.append("/ledger", "c=3");
    expect(await copied("/ledger")).toStartWith("copied 1 record");
    expect(await here.extent("/ledger")).toEqual([1, 3]);
    expect(await here.json("GET", "/_streams/ledger")).toEqual(await old.json("GET", "/_streams/ledger"));
    await old.json("PATCH", "/_streams/ledger", { protected: false });
    await copied("/ledger");
    expect(await here.json("GET", "/_streams/ledger")).toMatchObject({ protected: true });
  });

  test("loses its expired records although it is new, and can be repeated after that", async () => {
    await fill(old, "/aged", []);
    const records = [0, 1].map((seq) => ({ seq, timestamp: Date.now() - 9 * DAY_MS, body: "expired" }));
    await old.json("POST", "/_sys/copy/aged", { from: 0, next: 2, records });
    await copied("/aged");
    await here.json("PATCH", "/_streams/aged", { retentionMs: DAY_MS });
    await eventually(async () => (await here.extent("/aged"))[0] === 2);
    await old.append("/aged", "recent");
    expect(await copied("/aged")).toContain("retention has removed the oldest records");
    expect(await here.records("/aged")).toMatchObject([{ seq: 2, body: "recent" }]);
  });
});

describe("a refusal prints commands that work", () => {
  test("if the name has other records", async () => {
    const name = "/it's $HOME";
    const path = encodeURI(name);
    await old.json("PUT", path);
    await old.append(path, "one", "two");
    await here.json("PUT", path);
    await here.append(path, "since");
    const end = await copy(name);
    expect(end.errors).toStartWith(`pico: ${name} has records that the original does not have\n`);
    await here.follow(remedyOf(end, "To copy it under another name"));
    expect(await here.records(`${path}-copy`)).toEqual(await old.records(path));
    expect(remedyOf(await copy(name), "To copy it under another name")).toContain("-copy-2");
    await here.follow(remedyOf(end, "To put the original's records before"));
    expect(await here.bodies(path)).toEqual(["one", "two", "since"]);
    expect((await copy(name)).errors).toContain("already has the original's records, and newer ones");
  });

  test("if the same body was appended again at the same offset", async () => {
    await fill(old, "/alike", []);
    await old.json("POST", "/_sys/copy/alike", { from: 0, next: 2, records: [0, 1].map((seq) => ({ seq, timestamp: 5, body: "ping" })) });
    await fill(here, "/alike", ["ping"]);
    expect((await copy("/alike")).errors).toContain("has records that the original does not have");
  });

  test("if the name has other partitions, and then routes the new records by key", async () => {
    await fill(old, "/wide", MANY.slice(0, 14), "--partitions", "3");
    await fill(here, "/wide", MANY.slice(14, 28));
    const end = await copy("/wide");
    expect(end.errors).toStartWith("pico: /wide has 1 partition, and the original has 3\n");
    await here.follow(remedyOf(end, "To put the original's records before"));
    await old.append("/wide", ...MANY.slice(14, 28));
    for (const path of [0, 1, 2].map((partition) => `/wide?partition=${partition}`))
      expect(await here.bodies(path)).toEqual(await old.bodies(path));
  });

  test("if the name was trimmed, even though it has a retention", async () => {
    await fill(old, "/cut", ["one", "two"], "--retention", "7d");
    await copied("/cut");
    await here.payloads.trim("/cut", 1);
    const end = await copy("/cut");
    expect(end.errors).toContain("/cut is trimmed up to offset 1");
    await here.follow(remedyOf(end, "To copy it under another name"));
    expect(await here.bodies("/cut-copy")).toEqual(["one", "two"]);
  });

  test("if the original itself was trimmed, and has a limit in bytes", async () => {
    await fill(old, "/sized", ["one", "two"], "--retention-bytes", "10GiB");
    await fill(here, "/sized", [], "--retention-bytes", "10GiB");
    await here.json("POST", "/_sys/copy/sized", { from: 0, next: 2, records: await old.records("/sized") });
    await here.payloads.trim("/sized", 1);
    expect(await copy("/sized")).toMatchObject({ exitCode: 1, errors: expect.stringContaining("/sized is trimmed up to offset 1") });
  });

  test("if the name has other records and is protected, which it is again afterwards", async () => {
    await fill(old, "/guarded", ["one"]);
    await fill(here, "/guarded", ["since"], "--protected");
    await here.follow(remedyOf(await copy("/guarded"), "To put the original's records before"));
    expect([await here.bodies("/guarded"), (await here.json("GET", "/_streams/guarded")).protected]).toEqual([["one", "since"], true]);
  });

  test("if the original is closed, so that no new record could follow it", async () => {
    await fill(old, "/over", ["one"]);
    await old.succeed("close", "/over");
    await fill(here, "/over", ["since"]);
    const end = await copy("/over");
    expect(end.errors).not.toContain("pico delete");
    await here.follow(remedyOf(end, "To copy it under another name"));
    expect((await here.request("HEAD", "/over-copy")).headers.get("pico-closed")).toBe("true");
  });

  test("if the name is an elastic topic that is the original itself", async () => {
    await fill(here, "/itself", ["a=1"], "--segments", "1..4");
    await here.follow(remedyOf(await copy("/itself", "--from", here.url), "To copy it under another name"));
    expect(await here.bodies("/itself-copy")).toEqual(["a=1"]);
  });

  test("if the name is deleted, but has a fork", async () => {
    await fill(old, "/forked", ["one"]);
    await fill(here, "/forked", ["one"]);
    expect((await fetch(`${nodes[1].durableStreams}/branch`, { method: "PUT", headers: { "stream-forked-from": "/forked" } })).status).toBe(
      201,
    );
    await here.succeed("delete", "/forked");
    await here.follow(remedyOf(await copy("/forked"), "To copy it under another name"));
    expect(await here.bodies("/forked-copy")).toEqual(["one"]);
  });

  test("if the original is a queue's source", async () => {
    await old.succeed("queue", "create", "mail");
    await old.append("/mail", "1", "2");
    const end = await copy("/mail");
    expect(end.errors).toContain("/mail holds the jobs of queue mail");
    expect((await here.request("HEAD", "/mail")).status).toBe(404);
    await here.follow(remedyOf(end, "To copy it under another name"));
    await here.succeed("queue", "create", "mail");
    expect((await copy("/mail-copy", "--from", here.url, "--as", "/mail")).errors).toContain("holds the jobs");
    await here.follow(remedyOf(end, "To run its records again"));
    expect(await here.json("POST", "/_sys/queues/mail/receive", { max: 5 })).toMatchObject({ messages: [{ body: "1" }, { body: "2" }] });
  });

  test("if a queue here reads a stream that is a log in its own right", async () => {
    for (const server of [old, here]) {
      await server.succeed("create", "/payments");
      await server.succeed("queue", "create", "billing", "--source", "/payments");
    }
    await old.append("/payments", "1", "2");
    await here.succeed("delete", "/payments");
    const remedy = remedyOf(await copy("/payments"), "To bring it back at its offsets");
    await here.follow(remedy);
    expect(await here.bodies("/payments")).toEqual(["1", "2"]);
    expect((await copy("/payments")).output).toContain("queue billing is not copied; create it with --start now");
  });

  test("if the original is an elastic topic", async () => {
    await fill(old, "/events", MANY.slice(0, 20), "--segments", "1..4");
    await old.succeed("topic", "split", "/events", "0");
    await old.append("/events", ...MANY.slice(20, 40));
    await old.json("PATCH", "/_streams/events", { splitAfterMs: 77_000 });
    await here.follow(remedyOf(await copy("/events"), "To add its records by key"));
    expect(byKey(await here.bodies("/events"))).toEqual(byKey(MANY.slice(0, 40)));
    expect(await here.json("GET", "/_streams/events")).toEqual(await old.json("GET", "/_streams/events"));
  });
});

describe.each([[[]], [["--append"]]])("a copy with the flags %j fails", (flags) => {
  const suffix = flags.join("");

  /** Calls `change` after the first part has been stored. */
  async function copyWhile(name: string, change: () => Promise<unknown>): Promise<CommandEnd> {
    let count = 0;
    using proxy = proxyTo(here.url, async (pass) => {
      const response = await pass();
      if (++count === 1) await change();
      return response;
    });
    return await copy(name, ...flags, "--endpoint", proxy.url);
  }

  test("if the original has trimmed records that it lacks", async () => {
    const name = `/holed${suffix}`;
    await fill(old, name, ["0"]);
    await copied(name, ...flags);
    await old.append(name, "1", "2", "3");
    await old.payloads.trim(name, 3);
    expect(await copy(name, ...flags)).toMatchObject({
      exitCode: 1,
      errors: expect.stringContaining(`the offsets 1 to 2 of ${name} were trimmed`),
    });
    expect(await here.bodies(name)).toEqual(["0", "3"]);
  });

  test("if the original is created again meanwhile, and takes none of the new records", async () => {
    const name = `/replaced${suffix}`;
    await fill(old, name, MANY);
    const end = await copyWhile(name, () => old.succeed("delete", name).then(() => fill(old, name, Array(MANY.length).fill("new"))));
    expect(end).toMatchObject({ exitCode: 1, errors: expect.stringContaining("was deleted during the copy") });
    expect(await here.bodies(name)).not.toContain("new");
  });
});

test("--append stops if its target is created again meanwhile, and a repeat then has every record", async () => {
  await fill(old, "/again", MANY);
  let count = 0;
  using proxy = proxyTo(here.url, async (pass) => {
    if (++count === 2) await here.succeed("delete", "/again").then(() => fill(here, "/again", []));
    return pass();
  });
  expect(await copy("/again", "--append", "--endpoint", proxy.url)).toMatchObject({ exitCode: 1 });
  await copied("/again", "--append");
  expect(await here.bodies("/again")).toEqual(MANY);
  expect(await copied("/again", "--append")).toContain("an earlier run has appended them all");
});

describe("--append", () => {
  test.each([
    ["a stream", []],
    ["a topic with other partitions", ["--partitions", "3"]],
    ["an elastic topic", ["--segments", "2..4"]],
  ])("stores each record once in %s, after an interruption and after growth", async (kind, flags) => {
    const name = `/to-${kind.replaceAll(" ", "-")}`;
    await fill(old, name, MANY);
    await fill(here, name, ["k1=own"], ...flags);
    await interrupt(name, "--append");
    await copied(name, "--append");
    await old.append(name, "k1=new");
    expect(await copied(name, "--append")).toStartWith("appended 1 record to");
    const bodies = (await here.succeed("read", name)).match(/k\d=\w+/g) ?? [];
    expect(byKey(bodies)).toEqual(byKey(["k1=own", ...MANY, "k1=new"]));
  });

  test.each([1, 2])("stores nothing twice from %d partitions after the target has gained some", async (count) => {
    const name = `/gaining-${count}`;
    await fill(old, name, MANY.slice(0, 14), "--partitions", String(count));
    await fill(here, name, [], "--partitions", "2");
    await copied(name, "--append");
    await here.json("PATCH", `/_streams${name}`, { partitions: 5 });
    await old.append(name, ...MANY.slice(14, 21));
    expect(await copied(name, "--append")).toStartWith("appended 7 records");
    expect((await here.bodies(name)).sort()).toEqual(MANY.slice(0, 21).sort());
  });

  test("continues a run of 0.6.0, and stores its own under ids that a later release must find", async () => {
    await fill(old, "/stamped", ["0", "1"]);
    const [{ createdAtMs }] = (await old.json("GET", "/_sys/topics/stamped")).segments as { createdAtMs: number }[];
    const producer = `pico-import-copy-${Bun.SHA256.hash(JSON.stringify(["/stamped", 0, createdAtMs]), "hex").slice(0, 32)}`;
    const records = (await old.records("/stamped")).slice(0, 1);
    await fill(here, "/stamped", [], "--partitions", "1");
    await here.json("POST", "/_sys/copy/stamped?partition=0", { from: 0, next: 1, records, producer, append: true });
    await copied("/stamped", "--append");
    await here.json("PATCH", "/_streams/stamped", { partitions: 3 });
    await old.append("/stamped", "2");
    await copied("/stamped", "--append");
    expect(await here.bodies("/stamped")).toEqual(["0", "1", "2"]);
    const imports = (await here.json("GET", "/_sys/topics/stamped?imports=true")).imports as { id: string }[];
    expect(imports.map(({ id }) => id).sort()).toEqual([producer, `${producer}-from-0-direct`, `${producer}-from-0-murmur2-3`]);

    await fill(here, "/overtaken", []);
    await here.json("POST", "/_sys/copy/overtaken", { from: 0, next: 9, records: [{ ...records[0], seq: 8 }], producer, append: true });
    expect(await copy("/stamped", "--as", "/overtaken", "--append")).toMatchObject({
      exitCode: 1,
      errors: expect.stringContaining("may have begun after these"),
    });
  });

  test("says that the target's own limit in bytes and TTL are about to remove the records", async () => {
    await fill(old, "/tight", ["x".repeat(3000), "y".repeat(3000)]);
    await fill(here, "/tight", [], "--retention-bytes", "2KiB", "--ttl", "500");
    expect(await copied("/tight", "--append", "--no-retention")).toMatch(/retention is about to remove.*\nexpiry is about to delete/);
  });

  test("completes a part that only one segment of an elastic topic has stored, although the original has grown", async () => {
    await fill(old, "/torn", MANY.slice(0, 21));
    await fill(here, "/torn", [], "--segments", "2..2");
    using proxy = proxyTo(here.url, async (pass, body) => {
      const part: { records: { key: string }[] } = JSON.parse(body);
      await pass(JSON.stringify({ ...part, records: part.records.filter(({ key }) => hashKey(Buffer.from(key)) < HASH_SPACE / 2) }));
      return new Response(null, { status: 502 });
    });
    expect(await copy("/torn", "--append", "--endpoint", proxy.url, "--retry-sec", "0")).toMatchObject({ exitCode: 1 });
    expect((await here.bodies("/torn")).length).toBeWithin(1, 21);
    await old.append("/torn", ...MANY.slice(21, 28));
    await copied("/torn", "--append");
    expect(byKey(await here.bodies("/torn"))).toEqual(byKey(MANY.slice(0, 28)));
  });

  test("keeps each record's partition and time, and the target's settings", async () => {
    await fill(old, "/placed", [], "--partitions", "2", "--retention", "1h");
    await old.append("/placed?partition=0", "a=0");
    await old.append("/placed?partition=1", "a=1");
    await fill(here, "/placed", [], "--partitions", "2");
    await here.append("/placed?partition=1", "own");
    expect(await copied("/placed", "--append")).toContain(
      "keeps its own settings, and got no groups; the original has retentionMs=3600000",
    );
    const [original] = await old.records("/placed?partition=1");
    expect(await here.bodies("/placed?partition=0")).toEqual(["a=0"]);
    expect(await here.records("/placed?partition=1")).toMatchObject([{ body: "own" }, { key: "a", event_time: original?.timestamp }]);
    expect(await here.json("GET", "/_streams/placed")).toMatchObject({ retentionMs: null });
  });

  test("keeps each record's time in an elastic topic", async () => {
    await fill(old, "/timed", ["a=0"]);
    await fill(here, "/timed", [], "--segments", "2..4");
    await copied("/timed", "--append");
    const [original] = await old.records("/timed");
    expect(await here.records("/timed")).toMatchObject([{ key: "a", event_time: original?.timestamp }]);
  });

  test("refuses records that the target has from another copy of the same stream", async () => {
    await fill(old, "/twice", ["v1", "v2"]);
    await copied("/twice");
    await old.append("/twice", "v3");
    await old.payloads.trim("/twice", 1);
    await copied("/twice", "--as", "/twice-new");
    const end = await copy("/twice-new", "--from", here.url, "--as", "/twice", "--append");
    await here.follow(remedyOf(end, "To add only the records that it lacks"));
    expect(await here.bodies("/twice")).toEqual(["v1", "v2", "v3"]);
  });

  // CRC-32 of "a", "b" and "c" is 0xe8b7be43, 0x71beeff9 and 0x06b9df6f. FNV-1a is 0xe40c292c, 0xe70c2de5 and 0xe60c2c52.
  test.each([
    ["librdkafka", [0xe8b7be43, 0x71beeff9, 0x06b9df6f].map((hash) => hash % 7)],
    ["Sarama", [0xe40c292c, 0xe70c2de5, 0xe60c2c52].map((hash) => Math.abs((hash | 0) % 7))],
  ])("routes keys as %s has routed the target's records", async (client, [a, b, c]) => {
    const name = `/keys-of-${client}`;
    await fill(old, name, ["a=new", "c=new"]);
    await fill(here, name, [], "--partitions", "7");
    await here.append(`${name}?partition=${a}`, "a=old");
    await here.append(`${name}?partition=${b}`, "b=old");
    expect(await copied(name, "--append")).toContain(`as ${client} would`);
    expect(await here.bodies(`${name}?partition=${a}`)).toContain("a=new");
    expect(await here.bodies(`${name}?partition=${c}`)).toContain("c=new");
  });

  test("refuses to add a stream to itself", async () => {
    await fill(old, "/itself", ["one"]);
    expect((await old.pico(["copy", "/itself", "--from", old.url, "--append"])).errors).toContain("is the original itself");
  });
});

test("each server gets only its own token, and the source's needs only to read", async () => {
  await using secure = await MemoryNode.start({ auth: AUTH });
  await ok(ROOT, `${secure.pico}/secret`, { method: "PUT", body: "one" });
  const reader = await issue(secure, { ops: ["view", "head"], audiences: ["pico"], streams: [{ exact: "/secret" }] });
  const words = ["copy", "/secret", "--from", secure.pico];
  expect((await here.pico(words, { PICO_TOKEN: ROOT })).errors).toContain("--from-token");
  expect(await here.pico(words, { PICO_FROM_TOKEN: reader })).toMatchObject({ exitCode: 0 });
  expect(await here.bodies("/secret")).toEqual(["one"]);
  expect(await new Server(secure.pico).pico([...words, "--as", "/again"], { PICO_TOKEN: ROOT })).toMatchObject({ exitCode: 0 });
});

test("a mistaken command says what to change, and creates nothing", async () => {
  expect(await here.pico(["copy", "/none"])).toMatchObject({ exitCode: 2, errors: expect.stringContaining("--from is required") });
  expect(await copy("/none", "--at", "2d")).toMatchObject({ exitCode: 2, errors: expect.stringContaining("--at needs an archive") });
  expect(await copy("/none")).toMatchObject({ exitCode: 1, errors: expect.stringContaining("has no stream or topic /none") });
  expect((await here.request("HEAD", "/none")).status).toBe(404);
});

test("a closed stream lists what has been copied into it", async () => {
  await fill(old, "/ended", ["0", "1"]);
  await copied("/ended");
  await here.succeed("close", "/ended");
  expect((await here.json("GET", "/_sys/topics/ended?imports=true")).imports).toHaveLength(1);
});
