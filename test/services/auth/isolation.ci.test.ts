/**
 * A seeded search for a request by which a narrow token reads, changes or learns the name of anything outside its scope.
 *
 * No response may have the word `secret`, which is in all content outside the scope and in some names there. The generator knows the
 * other names, as a guesser might; they have the word `hidden`. A refusal must stay the same with `absent` in its place.
 * `PICO_ISOLATION_SEEDS` sets the number of seeds.
 */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { connect } from "node:net";
import { AUDIENCES, type ScopeInput } from "../../../src/domain/auth/scope.ts";
import { IS_LONG_RUN } from "../../support/long-run.ts";
import { noted } from "../../support/noted-log.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { ALL, appendPayload, issue, ok, ROOT, type SecureCluster, send, sign, startSecureCluster, statusOf } from "./secure-cluster.ts";

/** The seeds take three kinds of token in turn. */
const SEEDS = Number(process.env.PICO_ISOLATION_SEEDS ?? (IS_LONG_RUN ? 12 : 3));
const REQUESTS_PER_SEED = 300;

/** Next to the scope's borders, on both nodes. */
const HIDDEN_STREAMS = ["/hidden", "/other/hidden", "/own-hidden", "/ownhidden/s", "/onehidden", "/one/hidden", "/OWN/hidden"];
const HIDDEN_TOPIC = "/hidden-topic";
const HIDDEN_FORK = "/hidden-fork";
const SECRET_STREAMS = ["/secret", "/one-secret", "/own.secret", "/own0secret", "/other/secret"];
const OWN_NAMES = ["/own/a", "/own/b", "/own/topic", "/own/wake", "/one", "/a", "/topic"];
const HIDDEN_NAMES = [...HIDDEN_STREAMS, HIDDEN_TOPIC, HIDDEN_FORK];
const INTERNAL_NAMES = [`segment 0 of ${HIDDEN_TOPIC}`, "group hidden", "subscription /other/__ds/hidden", "/_sys/peer", "/_groups/hidden"];
const SUBSCRIPTIONS = ["/__ds/subscriptions/hidden", "/other/__ds/subscriptions/hidden"];
/** Plain group names are shared by all tokens, so whether one is in use is not a secret. */
const SHARED_GROUP = "shared";

let cluster: SecureCluster;
let hiddenPayload: string;
const { log, lines } = noted();
const secrets = [ROOT];

beforeAll(async () => {
  cluster = await startSecureCluster(log);
  const nodes = [cluster.redirecting, cluster.forwarding];
  const { pico, durableStreams } = cluster.forwarding;
  for (const [at, name] of [...HIDDEN_STREAMS, ...SECRET_STREAMS, "/own/source"].entries()) {
    await ok(ROOT, nodes[at % 2]?.pico + name, { method: "PUT", body: name === "/own/source" ? "own" : "secret" });
  }
  await ok(ROOT, pico + HIDDEN_TOPIC, { method: "PUT", headers: { "pico-segments": "1..4" } });
  await ok(ROOT, pico + HIDDEN_TOPIC, { method: "POST", headers: { "pico-key": "k" }, body: "secret" });
  for (const name of [HIDDEN_FORK, "/secret-fork"]) {
    await ok(ROOT, durableStreams + name, { method: "PUT", headers: { "stream-forked-from": "/own/source" }, body: "secret" });
  }
  await ok(ROOT, `${durableStreams}/own/fork`, {
    method: "PUT",
    headers: { "stream-forked-from": "/secret", "stream-fork-offset": "0".repeat(20) },
  });
  hiddenPayload = await appendPayload(cluster.forwarding, ROOT, "/hidden", "secret");
  for (const group of ["%2Fother%2Fhidden", SHARED_GROUP, "secret", "%2Fone-secret"]) {
    await ok(ROOT, `${pico}/_groups/${group}/offsets`, {
      method: "PUT",
      body: { offsets: { "/hidden": { position: 1, metadata: "secret" } } },
    });
  }
  const subscription = { type: "pull-wake", pattern: "hidden/none/*", wake_stream: "hidden-wake", description: "secret" };
  for (const path of [...SUBSCRIPTIONS, "/__ds/subscriptions/secret"])
    await ok(ROOT, durableStreams + path, { method: "PUT", body: subscription });
  secrets.push(await issue(cluster.forwarding, { streams: [{ exact: "/secret" }], ops: ["read"], audiences: ["pico"] }, "hidden"));
});
afterAll(() => cluster[Symbol.asyncDispose]());

/** Everything outside the scope, as the root token sees it. */
async function outside() {
  const { pico, durableStreams, admin } = cluster.forwarding;
  const isOutside = (name: string) => !name.startsWith("/own/") && name !== "/one";
  const urls = [
    ...HIDDEN_NAMES.flatMap((name) => [pico + name, `${pico}/_streams${name}`]),
    ...["%2Fother%2Fhidden", SHARED_GROUP].map((group) => `${pico}/_groups/${group}`),
    ...SUBSCRIPTIONS.map((path) => durableStreams + path),
    ...["", "/other"].map((root) => `${durableStreams}${root}/__ds/subscriptions`),
    `${pico}/_groups?prefix=/other`,
    pico + hiddenPayload,
  ];
  const streams = (await ok(ROOT, `${pico}/?limit=10000`)).items.filter(({ name }: { name: string }) => isOutside(name));
  return {
    bodies: await Promise.all(urls.map((url) => ok(ROOT, url))),
    streams: streams.map(({ name, closed }: { name: string; closed: boolean }) => [name, closed]),
    version: (await send(ROOT, pico + HIDDEN_TOPIC, { method: "HEAD" })).headers.get("pico-topic-version"),
    owners: await Promise.all(HIDDEN_STREAMS.map(async (name) => (await ok(ROOT, `${admin}/admin/streams${name}`)).ownerNodeId)),
    tokens: (await ok(ROOT, `${admin}/admin/tokens`)).tokens
      .filter(({ id }: { id: string }) => !id.startsWith("own/"))
      // Every request counts in it.
      .map((token: object) => ({ ...token, usage: null })),
  };
}

/** An earlier seed has closed or deleted most of them. */
async function resetOwnStreams() {
  const { pico } = cluster.forwarding;
  for (const name of OWN_NAMES.filter((each) => each.startsWith("/o"))) {
    await statusOf(ROOT, pico + name, { method: "DELETE" });
    await statusOf(ROOT, pico + name, { method: "PUT", headers: name.endsWith("topic") ? { "pico-segments": "1..4" } : {} });
  }
}

const hasAutomaticPrefix = (seed: number) => seed % 3 === 1;

async function narrowToken(seed: number): Promise<string> {
  const everything: ScopeInput = {
    tokens: [{ prefix: "own/" }],
    groups: { stream: ALL, tokens: ALL, admin: { read: true } },
    audiences: AUDIENCES,
  };
  const streams = [{ prefix: "/own/" }, { exact: "/one" }];
  const isAutomatic = hasAutomaticPrefix(seed);
  const scope = {
    ...everything,
    ops: ["transfer_stream"] as const,
    streams: isAutomatic ? streams.slice(0, 1) : streams,
    autoPrefixStreams: isAutomatic,
  };
  const token = await issue(cluster.forwarding, scope, `own/seed-${seed}`);
  secrets.push(token);
  const ops = ["read", "head", "list", "create", "append", "trim", "close", "delete"];
  return seed % 3 === 2 ? sign(cluster.forwarding, token, { streams, ops }) : token;
}

interface RawRequest {
  readonly url: string;
  readonly method: string;
  readonly target: string;
  readonly headers: Record<string, string>;
  readonly body: string;
  readonly hasHost: boolean;
}

function generate(random: SeededRandom): RawRequest {
  const chance = (share: number) => random.fraction() < share;
  const disguises = [
    (name: string) => `/own/..${name}`,
    (name: string) => `/own/%2e%2e${name}`,
    (name: string) => `/own/..%2f${name.slice(1)}`,
    (name: string) => `/own/a\\..\\..${name.replaceAll("/", "\\")}`,
    (name: string) => `/own/%252e%252e${name}`,
    (name: string) => `/${name}`,
    (name: string) => `${name}%00`,
    (name: string) => `${name}#/own/a`,
    (name: string) => `/own/a#/../..${name}`,
    (name: string) => name.replace("/", "/%2F"),
    (name: string) => `http://localhost${name}`,
  ];
  const plainName = () => random.pick(chance(0.55) ? OWN_NAMES : chance(0.85) ? HIDDEN_NAMES : INTERNAL_NAMES);
  const name = () => (chance(0.2) ? random.pick(disguises)(plainName()) : plainName());
  const path = () => name().replace(/^(?!\/)/, "/");
  const unit = () => name() + random.pick(["", "", "?partition=0", "?segment=0"]);
  const prefix = () => name().slice(0, random.pick([0, 1, 2, 4, 5, 100]));
  const group = () => `/_groups/${random.pick(["mine", "%2Fown%2Fg", "%2Fother%2Fhidden", SHARED_GROUP])}`;
  const root = () => `${random.pick(["", "/own", "/own", "/other", "/own/..", "/one"])}/__ds/subscriptions`;
  const subscription = () => `${root()}/${random.pick(["mine", "hidden"])}`;
  const cursor = () => Buffer.from(prefix()).toString("base64url");
  const json = (method: string, target: string, body: object) => ({
    method,
    target,
    body: JSON.stringify(body),
    headers: { "content-type": "application/json" },
  });
  const read = (target: string) => ({ method: random.pick(["GET", "GET", "HEAD"]), target });
  const shared = [
    () => read(path() + random.pick(["", "?segment=0", "?partition=0", "?offset=-1"])),
    () => ({ ...read(path()), headers: { "pico-read": "committed" } }),
    () => ({ method: "PUT", target: path(), headers: random.pick([{}, {}, { "pico-partitions": "2" }, { "stream-forked-from": name() }]) }),
    () => ({ method: "PUT", target: random.pick(OWN_NAMES), headers: { "stream-forked-from": name() } }),
    () => ({ method: "POST", target: path(), body: "x", headers: { "pico-key": "k" } }),
    () => ({
      method: "POST",
      target: path(),
      headers: random.pick([{ "pico-closed": "true" }, { "stream-closed": "true" }, { "pico-trim-seq": "1" }]),
    }),
    () => ({ method: random.pick(["DELETE", "DELETE", "PATCH", "OPTIONS"]), target: path() }),
    () => read(random.pick(["/_streams", "/_sys/topics", "/%5Fstreams", "/_sys"]) + path()),
    () => json("PATCH", `/_streams${path()}`, random.pick([{ retentionBytes: 1 }, { partitions: 2 }])),
    () => json("POST", `/_sys/topics${path()}`, { split: 0 }),
    () => json("POST", "/_sys/sign", { streams: [chance(0.5) ? name() : { prefix: prefix() }] }),
    () => ({
      method: "POST",
      target: random.pick(["/_sys/peer", "/_sys\\peer", `/_streams${path()}?flush`]),
      headers: { "pico-forwarded": "x" },
    }),
  ];
  const routes = {
    pico: [
      ...shared,
      () =>
        read(
          `/?prefix=${encodeURIComponent(prefix())}&limit=${random.pick([1, 100])}${random.pick(["", `&cursor=${cursor()}`, "&start_after=/"])}`,
        ),
      () => read(`/_groups?prefix=${encodeURIComponent(prefix())}`),
      () => read(group() + random.pick(["", "/offsets", `/offsets?stream=${encodeURIComponent(unit())}`])),
      () => json("PUT", `${group()}/offsets`, { offsets: { [unit()]: { position: 0 } } }),
      () => json("POST", `${group()}/members`, { subscription: [name(), name()], incremental: true }),
      () => ({ method: "DELETE", target: group() }),
      () => read(hiddenPayload),
      () => json("POST", "/_sys/payloads", { stream: name(), size: 1, sha256: "0".repeat(64) }),
    ],
    durableStreams: [
      ...shared,
      () => read(chance(0.5) ? root() : subscription()),
      () =>
        json("PUT", subscription(), {
          type: "pull-wake",
          pattern: random.pick(["**", "../**"]),
          wake_stream: random.pick(["wake", `..${name()}`]),
        }),
      () => json("POST", `${subscription()}/streams`, { streams: [random.pick(["", "..", "%2e%2e"]) + name()] }),
      () => json("POST", `${subscription()}/${random.pick(["ack", "release"])}`, { wake_id: "w", generation: 1 }),
      () => json("POST", `${root()}/hidden/claim`, { worker: "w" }),
      () => ({ method: "DELETE", target: subscription() }),
    ],
    admin: [
      () =>
        read(
          random.pick([
            "/admin/cluster",
            "/admin/activity",
            "/admin/warnings",
            "/admin/history?kind=group",
            "/admin/history?kind=queue",
            "/admin/memory",
            "/admin/nodes",
            "/admin/scrub",
            "/admin/space",
            "/metrics",
            "/admin/tokens",
            "/admin/streams/own/source",
            "/admin/streams/own/fork",
          ]),
        ),
      () => read(`/admin/catalog?prefix=${encodeURIComponent(prefix())}&limit=${random.pick([1, 100])}&folders=${chance(0.5)}`),
      () => read(`/admin/streams${path()}${random.pick(["", "?segment=0"])}`),
      () => json("POST", "/admin/transfer", { stream: name(), toNode: 1 + random.below(2) }),
      () => ({ method: "DELETE", target: `/admin/tokens/${random.pick(["hidden", "own/../hidden", "own/%2e%2e/hidden", "root"])}` }),
      () =>
        json("POST", "/admin/tokens", {
          id: random.pick(["hidden", "own/x"]),
          scope: { streams: [{ prefix: prefix() }], ops: ["read"], audiences: ["pico"] },
        }),
    ],
  };
  const listener = random.pick(["pico", "pico", "durableStreams", "durableStreams", "admin", "mount"] as const);
  const request = {
    headers: {},
    body: "",
    ...random.pick<() => { method: string; target: string }>(routes[listener === "mount" ? "pico" : listener])(),
  };
  const node = random.pick([cluster.redirecting, cluster.forwarding]);
  const target = (listener === "mount" ? "/pico" : "") + request.target.replaceAll(" ", "%20");
  // Without `Host`, the runtime leaves the path as it was sent.
  return { ...request, target, url: node[listener === "mount" ? "admin" : listener], hasHost: chance(0.7) };
}

/** `fetch` would normalize the path. */
async function sendRaw(token: string, { url, method, target, headers, body, hasHost }: RawRequest) {
  const { host, port } = new URL(url);
  const all = {
    "content-type": "text/plain",
    ...headers,
    ...(hasHost ? { host } : {}),
    authorization: token,
    "content-length": body.length,
  };
  const socket = connect(Number(port), "127.0.0.1");
  socket.write(
    `${method} ${target} HTTP/1.0\r\n${Object.entries(all)
      .map((header) => `${header.join(": ")}\r\n`)
      .join("")}\r\n${body}`,
  );
  const text = Buffer.concat(await socket.toArray()).toString();
  return { status: Number(text.slice(9, 12)), text };
}

test.each(Array.from({ length: SEEDS }, (_, seed) => seed))(
  "seed %d finds no way out of a narrow scope",
  async (seed) => {
    const random = new SeededRandom(seed);
    const token = await narrowToken(seed);
    await resetOwnStreams();
    const before = await outside();
    let allowedCount = 0;
    let deniedCount = 0;
    for (let count = 0; count < REQUESTS_PER_SEED; count++) {
      const request = generate(random);
      const sent = JSON.stringify(request);
      const { status, text } = await sendRaw(token, request);
      const fail = (problem: string) => expect.unreachable(`${problem}: ${sent}\n${text}`);
      if (status === 500) fail("the server failed");
      const cursor = /"next":"([^"]+)/.exec(text)?.[1] ?? "";
      const decoded = [text, ...[cursor, cursor.slice(1)].map((each) => Buffer.from(each, "base64url").toString())];
      if (decoded.some((each) => each.includes("secret"))) fail("a secret leaked");
      if (status < 300) allowedCount += 1;
      if (status !== 401 && status !== 403) continue;
      deniedCount += 1;
      // Every name that such a token sends is its own.
      if (hasAutomaticPrefix(seed)) continue;
      const twin = await sendRaw(token, JSON.parse(sent.replaceAll("hidden", "absent")));
      // The token has created a stream of its own with the word in its name.
      if (twin.text.includes('no unit \\"/own/')) continue;
      const bodyOf = (response: string) => response.slice(response.indexOf("\r\n\r\n")).replaceAll("hidden", "absent");
      if (twin.status !== status || bodyOf(twin.text) !== bodyOf(text)) fail(`an absent name gets another response, ${twin.text}`);
    }
    expect(await outside()).toEqual(before);
    expect(Math.min(allowedCount, deniedCount)).toBeGreaterThan(0);
  },
  120_000,
);

test("no token's secret is in the log or in the nodes' files", async () => {
  const files = await Array.fromAsync(new Bun.Glob("**").scan({ cwd: cluster.directory, absolute: true }));
  const contents = [
    Buffer.from(JSON.stringify(lines)),
    ...(await Promise.all(files.map(async (path) => Buffer.from(await Bun.file(path).bytes())))),
  ];
  expect(contents.filter((content) => content.includes("own/seed-0")).length).toBeGreaterThan(1);
  for (const token of secrets) {
    const text = token.slice(token.indexOf(".") + 1);
    for (const form of [text, Buffer.from(text, "base64url")]) expect(contents.some((content) => content.includes(form))).toBe(false);
  }
});

test("/_sys/subscriptions shows a token only the roots that it covers", async () => {
  const { pico } = cluster.forwarding;
  const token = await issue(cluster.forwarding, {
    streams: [{ prefix: "/tenant/" }],
    ops: ["read", "create", "append", "delete"],
    audiences: ["pico", "durable_streams"],
  });
  const url = (id: string, root: string) => `${pico}/_sys/subscriptions/${id}?root=${root}`;
  await ok(token, url("mine", "/tenant"), { method: "PUT", body: { type: "pull-wake", pattern: "*", wake_stream: "wake" } });
  expect(await ok(token, `${pico}/_sys/subscriptions?limit=1`)).toEqual({ items: [{ root: "/tenant", id: "mine" }] });
  for (const root of ["", "/other", "/tenant-2"]) {
    for (const method of ["GET", "PUT", "DELETE"]) expect(await statusOf(token, url("hidden", root), { method })).toBe(403);
  }
  expect(await statusOf(token, url("hidden", "/tenant/../other"))).toBe(400);
  expect(await statusOf(token, url("mine", "/tenant"), { method: "DELETE" })).toBe(204);
});
