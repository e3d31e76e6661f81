/** Runs the commands against two nodes that require tokens. Streams are created on one, and used through the other, which redirects. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { ok, ROOT, type SecureCluster, startSecureCluster } from "../../services/auth/secure-cluster.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { User } from "../config/user.ts";

const CASE_MS_MAX = 60_000;
let cluster: SecureCluster;
let user: User;

beforeAll(async () => {
  cluster = await startSecureCluster();
  user = new User({ PICO_ADMIN_ENDPOINT: cluster.redirecting.admin });
  await user.ok(`config set test --endpoint ${cluster.redirecting.pico}`);
  await user.ok("auth login", { input: ROOT });
}, CASE_MS_MAX);

afterAll(async () => {
  user[Symbol.dispose]();
  await cluster[Symbol.asyncDispose]();
}, CASE_MS_MAX);

const create = (line: string) => user.ok(`create ${line} --endpoint ${cluster.forwarding.pico} --token ${ROOT}`);
const overDurableStreams = () => `--protocol ds --endpoint ${cluster.redirecting.durableStreams}`;
const failure = (text: string, exitCode = 1) => ({ exitCode, errors: expect.stringContaining(text) });

test(
  "every kind of command sends the stored token, also after a redirect",
  async () => {
    await create("/all/s --content-type text/plain");
    await create("/all/t --segments 1..4");
    const headers = { authorization: `Bearer ${ROOT}` };
    await user.ok("append /all/s", { input: "a\n" });
    expect((await fetch(`${cluster.redirecting.pico}/all/s`, { headers, redirect: "manual" })).status).toBe(307);
    await user.ok(`append /all/s --file ${user.write("payload", "bytes")}`);
    await user.ok(`read /all/s --save ${user.home}/saved`);
    expect(readFileSync(join(user.home, "saved/1.bin"), "utf8")).toBe("bytes");
    await user.ok("append /all/t --key k", { input: "b\n" });
    await user.ok("topic split /all/t 0");
    await user.ok(`import /all/t ${await user.ok(`export /all/t --output ${user.home}/out`)}`);
    expect(await user.ok("read /all/t --group g --raw")).toBe("b\nb");
    expect(await user.ok("group describe g")).toContain("lag=0");
    for (const line of ["head /all/s", "ls", "topic describe /all/t", "group delete g", "trim /all/s --seq 1", "close /all/s"])
      await user.ok(line);
    for (const line of ["tail /all/s", "admin stream /all/s", "admin nodes", "delete /all/s"]) await user.ok(line);
  },
  CASE_MS_MAX,
);

test(
  "a denial says how to log in, or which operation is missing",
  async () => {
    using stranger = new User({ PICO_ENDPOINT: cluster.redirecting.pico, PICO_ADMIN_ENDPOINT: cluster.redirecting.admin });
    for (const line of ["ls", "head /s", "append /s", "group ls", "topic describe /s", "auth sign /s", "admin tokens ls"]) {
      expect(await stranger.run(line, { input: "a\n" })).toMatchObject(failure("; log in with pico auth login, or set PICO_"));
    }
    await create("/denied/s");
    const token = await user.ok("admin tokens issue denied --prefix /denied/ --op read");
    expect(await user.run(`append /denied/s --token ${token}`, { input: "a\n" })).toMatchObject(failure("the operation append"));
    expect(await user.run(`head /denied/s --token ${token}`)).toMatchObject(failure("does not allow head on /denied/s"));
  },
  CASE_MS_MAX,
);

test.each(["append", "append,head"])(
  "a token with only %s appends to streams and topics",
  async (ops) => {
    const at = `/w/${ops.length}`;
    await create(`${at}/s --content-type text/plain`);
    await create(`${at}/t --partitions 4`);
    await create(`${at}/reference --partitions 4`);
    const token = await user.ok(`admin tokens issue w${ops.length} --prefix ${at}/ --op ${ops}`);
    expect(await user.run(`append ${at}/s --token ${token}`, { input: "a\n" })).toMatchObject({ exitCode: 0, errors: "start=0 next=1\n" });
    await user.ok(`append ${at}/s --token ${token} ${overDurableStreams()} --content-type text/plain`, { input: "b\n" });
    await user.ok(`append ${at}/s --token ${token} --file ${user.write("payload", "bytes")}`);
    expect(await user.ok(`read ${at}/s --raw`)).toStartWith('a\nb\n{"payload"');
    const input = Array.from({ length: 12 }, (_, id) => `{"id":"k${id}"}\n`).join("");
    await user.ok(`append ${at}/t --token ${token} --key-field id --batch 5`, { input });
    await user.ok(`append ${at}/reference --key-field id`, { input });
    const placed = async (name: string) => (await user.ok(`read ${at}/${name}`)).split("\n").sort();
    expect(await placed("t")).toEqual(await placed("reference"));
  },
  CASE_MS_MAX,
);

test(
  "tokens are issued, listed, checked and revoked",
  async () => {
    const token = await user.ok("admin tokens issue svc/a%?#é --prefix chat/ --stream /one --read --op append --expires-in 30d");
    const line = /^id=svc\/a%\?#é streams=\/chat\/\*,\/one ops=read,head,list,append audiences=pico,durable_streams,kafka expires=(\S+) /m;
    const days = (Date.parse(line.exec(await user.ok("admin tokens ls"))?.[1] ?? "") - Date.now()) / 86_400_000;
    expect(days).toBeCloseTo(30, 1);
    const statuses = async (given: string) => {
      const results = [
        await user.run(`auth status --token ${given}`),
        await user.run(`auth status --token ${given} ${overDurableStreams()}`),
      ];
      return results.map(({ exitCode, output }) => `${exitCode} ${output.split("status=")[1]?.trim()}`);
    };
    expect(await statuses(token)).toEqual(["0 authenticated (out of scope for listing)", "0 authenticated"]);
    const picoOnly = await user.ok("admin tokens issue pico-only --prefix / --read --audience pico");
    expect(await statuses(picoOnly)).toEqual(["0 authenticated", "1 rejected"]);
    expect(await user.run("admin tokens revoke svc/a%?#é")).toEqual({ exitCode: 0, output: "", errors: "revoked id=svc/a%?#é\n" });
    expect(await statuses(token)).toEqual(["1 rejected", "1 rejected"]);
    expect(await user.run("admin tokens revoke svc/a%?#é")).toMatchObject(failure("404 Not Found"));
  },
  CASE_MS_MAX,
);

test.each([
  ["viewer", "streams=* ops=cluster_read,node_read,stream_inspect,view,head,list"],
  ["operator --stream /a", "streams=/a ops=read,head,list,cluster_read,node_read,stream_inspect,create,append,trim"],
  ["viewer --op append", "streams=* ops=cluster_read,node_read,stream_inspect,view,head,list,append"],
  ["admin", "streams=* tokens=* ops=all"],
  ["admin --prefix /", "streams=/* tokens=* ops=all"],
  [
    "admin --prefix /a/",
    "streams=/a/* ops=read,head,list,create,append,trim,close,delete,cluster_read,node_read,stream_inspect,transfer_stream",
  ],
])(
  "status shows the scope of --role %s",
  async (flags, scope) => {
    const id = flags.replaceAll(" ", "_");
    const token = await user.ok(`admin tokens issue ${id} --role ${flags}`);
    const { output, errors } = await user.run(`auth status --token ${token}`);
    expect(output).toStartWith(`profile=test token=${id} endpoint=${cluster.redirecting.pico} status=authenticated`);
    expect(errors).toEndWith(`id=${id} subject=- ${scope} audiences=pico,durable_streams,kafka,admin expires=never\n`);
  },
  CASE_MS_MAX,
);

test("an unknown role is refused with the known ones", async () => {
  expect(await user.run("admin tokens issue x --role owner")).toMatchObject({ errors: expect.stringMatching(/owner.*viewer, operator/) });
});

test("status shows the subject and the expiry of a signed token", async () => {
  const token = await user.ok("auth sign /chat/1 --subject user-7");
  const { errors } = await user.run(`auth status --token ${token} ${overDurableStreams()}`);
  expect(errors).toMatch(/^id=root subject=user-7 streams=\/chat\/1 ops=read,head audiences=\S+ expires=\d{4}-/m);
});

test.each([403, 404])(
  "status succeeds if a proxy responds to the request for the token's scope with %d",
  async (status) => {
    await using proxy = Bun.serve({
      hostname: "127.0.0.1",
      port: 0,
      fetch({ url, headers }) {
        const { pathname, search } = new URL(url);
        if (pathname === "/_sys/identity") return new Response("<html>", { status });
        return fetch(`${cluster.redirecting.pico}${pathname}${search}`, { headers: { authorization: headers.get("authorization") ?? "" } });
      },
    });
    expect(await user.run(`auth status --token ${ROOT} --endpoint ${proxy.url.origin}`)).toMatchObject({
      ...failure("cannot read the token's scope", 0),
      output: expect.stringContaining("status=authenticated"),
    });
  },
  CASE_MS_MAX,
);

test(
  "status says if the server does not check tokens",
  async () => {
    await using open = await MemoryNode.start();
    for (const flags of [`--endpoint ${open.pico}`, `--endpoint ${open.durableStreams} --protocol ds`]) {
      expect(await user.run(`auth status --token ${ROOT} ${flags}`)).toMatchObject(failure("runs without --auth required", 0));
    }
    expect(await user.run("auth status")).toMatchObject({ exitCode: 0, errors: expect.stringMatching(/^id=root [^\n]*\n$/) });
    expect(await user.run(`auth sign /s --endpoint ${open.pico}`)).toMatchObject(failure("runs without --auth required"));
    expect(await user.run(`auth sign /s --url --endpoint ${open.pico}`)).toMatchObject({
      exitCode: 0,
      output: `${open.pico}/s?live=sse\n`,
      errors: expect.stringContaining("is unrestricted and does not expire"),
    });
  },
  CASE_MS_MAX,
);

test(
  "the flags of issue build a scope, and --scope passes one on",
  async () => {
    const scopeOf = async (flags: string) => JSON.parse(await user.ok(`admin tokens issue ${flags} --json`)).scope;
    expect(await scopeOf("a1 --admin-read --tokens-prefix svc/")).toMatchObject({
      tokens: [{ prefix: "svc/" }],
      groups: { tokens: { read: true, write: true }, admin: { read: true, write: false }, stream: { read: false, write: false } },
      audiences: ["admin"],
    });
    expect(await scopeOf("a2 --all-tokens --op list_tokens")).toMatchObject({ groups: { tokens: { write: false } }, ops: ["list_tokens"] });
    const scope = await scopeOf("a3 --prefix /tenant/ --write --auto-prefix");
    expect(scope).toMatchObject({ autoPrefixStreams: true, expiresAtMs: null });
    expect(await scopeOf(`a4 --scope ${JSON.stringify(scope)}`)).toEqual(scope);
    expect(await scopeOf(`a5 --scope @${user.write("scope.json", Buffer.from(`\ufeff${JSON.stringify(scope)}`, "utf16le"))}`)).toEqual(
      scope,
    );
  },
  CASE_MS_MAX,
);

test.each([
  ["admin tokens issue x --prefix /a/", "would allow nothing"],
  ["admin tokens issue x --read", "add --stream or --prefix"],
  ["admin tokens issue x --read --prefix /a/*", "write /a/"],
  ["admin tokens issue x --read --prefix=", "is empty"],
  ["admin tokens issue x --op apend", '--op "apend" is not valid'],
  ["admin tokens issue x --op issue_token", "add --tokens-prefix"],
  ["admin tokens issue x --read --stream /a --auto-prefix", "exactly one --prefix"],
  ["admin tokens issue x --admin-read --expires-in 30", "is not a duration"],
  ["admin tokens issue x --scope {} --read", "cannot be combined"],
  ["admin tokens issue x --scope scope.json", "write @FILE"],
  ["admin tokens revoke ..", "is not a token id"],
  ["auth sign", "nothing to sign"],
  ["auth sign /a /b --url", "exactly one STREAM"],
  ["auth sign /a --ttl 2d", "is not a duration"],
])("%s is a usage error", async (line, message) => {
  expect(await user.run(line)).toMatchObject(failure(message, 2));
});

test(
  "sign prints a narrower token, or a URL that works without a header",
  async () => {
    await create("/signed/s --content-type text/plain");
    const token = await user.ok("auth sign --prefix /signed/ --ops append --ttl 1h");
    await user.ok(`append /signed/s --token ${token}`, { input: "hello\n" });
    expect(await user.run(`read /signed/s --token ${token}`)).toMatchObject(failure("permission_denied"));
    await ok(null, await user.ok("auth sign /signed/s --ops append --url"), { method: "POST", body: "again" });
    await user.ok("close /signed/s");
    for (const flags of [`--token ${ROOT}`, `--token ${ROOT} ${overDurableStreams()}`]) {
      expect(await ok(null, await user.ok(`auth sign /signed/s --url ${flags}`))).toMatch(/^event: data$.*hello.*again/ms);
    }
  },
  CASE_MS_MAX,
);

test(
  "tokens are issued and signed with limits, an append waits for them, and the usage shows it",
  async () => {
    await user.ok("create /limited/s");
    const flags = "--prefix /limited/ --read --write";
    expect(await user.run(`admin tokens issue limited ${flags} --read-bytes-per-sec fast`)).toMatchObject(failure("is not a size", 2));
    const token = await user.ok(`admin tokens issue limited ${flags} --append-bytes-per-sec 1MiB --payload-bytes-max 0`);
    expect(await user.ok("admin tokens ls")).toContain("expires=never appendBytesPerSec=1048576 payloadBytesMax=0 issuedBy=root");
    const signed = await user.ok(`auth sign /limited/s --ops head,append --subject u1 --requests-per-sec 1 --token ${token}`);
    expect(await user.run(`append /limited/s --token ${signed}`, { input: "a\n" })).toMatchObject({ exitCode: 0 });
    expect(await user.ok("read /limited/s --json")).toMatch(/^[^\n]*"pico-subject"[^\n]*"u1"[^\n]*$/);
    expect(await user.ok("admin tokens usage")).toMatch(
      /^id=limited requests=\d+ appendBytes=[1-9]\d* readBytes=0 limitedRequests=\d+ connections=0$/m,
    );
  },
  CASE_MS_MAX,
);
