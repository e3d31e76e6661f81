/** The download of a search's matches, and its way back through `pico import`. */
import { expect, setDefaultTimeout, test } from "bun:test";
import type { ScopeInput } from "../../../../src/domain/auth/scope.ts";
import { useFileCommands } from "../../../cli/file-commands.ts";
import { AUTH, appendPayload, issue, ok, ROOT, revoke, send, statusOf } from "../../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

setDefaultTimeout(120_000);
const { pico, succeed, url, write } = useFileCommands();

const BATCH = { "content-type": "application/vnd.picomq.batch+json" };
const VIEWER: ScopeInput = { streams: [{ prefix: "/team/" }], ops: ["view"], audiences: ["admin"] };
const WANTED = { name: "wanted", value: "yes" };
const CONTENTS = [
  { key: "large", body: '{"id":12345678901234567890,"price":1.10}', event_time: 1_700_000_000_123 },
  { key: "pretty", body: ' {\n  "a": 1\n}\n' },
  { key: "string", body: '"text"' },
  { key: "null", body: "null" },
  { key: "plain", body: "not JSON \u2028 é" },
  { key: "empty", body: "" },
  { key: "binary", body_b64: "AP/+gA==" },
  { key: "tombstone", body: null },
  { key_b64: "/wA=", body: "1e400" },
  {
    key: "headers",
    body: "{}",
    headers: [
      { name: "a", value: "1" },
      { name: "a", value_b64: "/w==" },
      { name: "b", value: null },
    ],
  },
];

const appendTo = (streamUrl: string, records: object[]) => ok(ROOT, streamUrl, { method: "POST", headers: BATCH, body: { records } });
const linesOf = (text: string) =>
  text
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line));

async function readWanted(name: string): Promise<{ segment: number; seq: number; timestamp: number }[]> {
  return (await ok(null, `${url()}/_sys/search${name}?header=wanted`)).records;
}

test.each(["application/json", "text/plain", "application/octet-stream"])("pico import restores the matches of %s", async (type) => {
  const [source, copy] = [`/${type}`, `/${type}-copy`];
  for (const name of [source, copy]) await succeed(`create ${name} --partitions 3 --content-type ${type}`);
  const records = CONTENTS.flatMap((content) => [
    { key: "other", body: "0" },
    { ...content, headers: [WANTED, ...(content.headers ?? [])] },
  ]);
  await ok(null, url() + source, { method: "POST", headers: BATCH, body: { records } });

  // The small count makes the search take several steps.
  const response = await fetch(`${url()}/_sys/matches${source}?header=wanted&count=3`);
  expect(response.headers.get("content-disposition")).toStartWith(`attachment; filename="${type.replace("/", ".")}-matches.jsonl"`);
  const text = await response.text();
  const matches = await readWanted(source);
  expect(matches).toHaveLength(CONTENTS.length);
  expect(linesOf(text).map(({ segment, seq, timestamp }) => [segment, seq, Date.parse(timestamp)])).toEqual(
    matches.map(({ segment, seq, timestamp }) => [segment, seq, timestamp]),
  );

  write("matches.jsonl", text);
  await succeed(`import ${copy} matches.jsonl`);
  const withoutPosition = ({ seq: _seq, timestamp: _timestamp, ...rest }: (typeof matches)[number]) => rest;
  expect((await readWanted(copy)).map(withoutPosition)).toEqual(matches.map(withoutPosition));
});

test("an invalid search gets its status, and one without matches an empty file", async () => {
  await succeed("create /quiet");
  expect(await statusOf(null, `${url()}/_sys/matches/quiet?where=total`)).toBe(400);
  expect(await statusOf(null, `${url()}/_sys/matches/missing?key=a`)).toBe(404);
  expect(await ok(null, `${url()}/_sys/matches/quiet?key=a`)).toBe("");
});

test("a file lacks records that cannot be searched only on request, and its name then says so", async () => {
  await succeed("create /mixed");
  await appendTo(`${url()}/mixed`, [{ body: '{"a":1}' }, { body: '{"a":1}' }, { body: "not JSON" }]);
  const link = `${url()}/_sys/matches/mixed?where=.a=1`;
  expect(await statusOf(null, link)).toBe(409);
  await expect(fetch(`${link}&count=1`).then((response) => response.text())).rejects.toThrow();
  const response = await fetch(`${link}&count=1&partial=true`);
  expect(response.headers.get("content-disposition")).toStartWith('attachment; filename="mixed-partial-matches.jsonl"');
  expect(linesOf(await response.text())).toHaveLength(2);
});

test("a link opens only the matches of its own stream, and a match names its payload", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  for (const name of ["/team/a", "/team/b", "/other"]) await ok(ROOT, node.pico + name, { method: "PUT", body: "first" });
  await appendPayload(node, ROOT, "/team/a", "a payload");
  const viewer = await issue(node, VIEWER);
  const base = `${node.admin}/pico`;
  const { url: link } = await ok(viewer, `${base}/_sys/matches/team/a?since=0`, { method: "POST" });
  expect(link).not.toContain(viewer);
  expect(linesOf(await (await fetch(base + link)).text())).toMatchObject([
    { value: "first" },
    { payload_size: 9, payload_key: expect.stringMatching(/^test\//) },
  ]);
  expect(await statusOf(null, base + link.replace("/team/a", "/team/b"))).toBe(401);
  expect(await statusOf(viewer, `${base}/_sys/matches/other`, { method: "POST" })).toBe(403);
  expect(await statusOf(viewer, `${base}/_sys/matches/other`)).toBe(403);
});

test.each(["the stream is deleted", "the token is revoked"])("a download fails if %s, and pico import rejects its part", async (cause) => {
  await using node = await MemoryNode.start({ auth: AUTH });
  await ok(ROOT, `${node.pico}/team/a`, { method: "PUT" });
  await appendTo(`${node.pico}/team/a`, Array(5000).fill({ key: "k", body: "a match" }));
  // At this rate, the whole download would take ten minutes.
  const viewer = await issue(node, { ...VIEWER, limits: { readBytesPerSec: 2000 } }, "viewer");
  const response = await send(viewer, `${node.admin}/pico/_sys/matches/team/a?key=k&count=1`);
  const chunks: Uint8Array[] = [];
  const read = async () => {
    for await (const chunk of response.body ?? []) {
      if (chunks.push(chunk) > 1) continue;
      await (cause.endsWith("revoked") ? revoke(node, "viewer") : ok(ROOT, `${node.pico}/team/a`, { method: "DELETE" }));
    }
  };
  expect(await read().catch((error: unknown) => error)).toBeInstanceOf(Error);

  write("part.jsonl", Buffer.concat(chunks));
  await succeed("create /restored");
  expect(await pico("import /restored part.jsonl")).toMatchObject({ exitCode: 1, errors: expect.stringContaining("part.jsonl") });
  expect(await ok(null, `${url()}/restored`)).toEqual([]);
});
