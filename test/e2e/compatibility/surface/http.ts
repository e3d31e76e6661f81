/** Statuses, headers, JSON fields and error codes, from real requests to the three listeners. */

import { eventually } from "../../../support/eventually.ts";
import { getJson, type Server, WAIT_MS_MAX } from "../checkout.ts";
import { producerHeaders } from "../fixture/write-streams.ts";
import { jsonFacts, type Surface } from "./facts.ts";

type RequestHeaders = Record<string, string>;
type Probe = (label: string, request: string, headers?: RequestHeaders, body?: string | Uint8Array) => Promise<Response>;

const TEXT = { "content-type": "text/plain" };
const JSON_TYPE = { "content-type": "application/json" };
const FOREIGN_ORIGIN = { origin: "https://foreign.example" };
const LOCAL_ORIGIN = { origin: "http://localhost:3000" };
const PREFLIGHT = { ...LOCAL_ORIGIN, "access-control-request-method": "POST" };

/** The servers under test are started with this `--max-request-size`. */
export const REQUEST_BYTES_MAX = 4096;

const TRANSPORT_HEADERS = /^(date|connection|keep-alive|content-length|transfer-encoding)$/;
const VARYING_HEADERS = /^(etag|location|pico-timestamp|.*-cursor|content-security-policy)$/;
const LIST_HEADERS = /^(allow|vary|cache-control|access-control-.*-(headers|methods))$/;

function headerFacts(headers: Headers): string[] {
  return [...headers].flatMap(([name, value]) => {
    if (TRANSPORT_HEADERS.test(name)) return [];
    if (VARYING_HEADERS.test(name)) return [`header ${name}`];
    if (name === "content-type") return [`header ${name}: ${value.split(";")[0]}`];
    return (LIST_HEADERS.test(name) ? value.toLowerCase().split(/, */) : [value]).map((item) => `header ${name}: ${item}`);
  });
}

function eventFacts(text: string): string[] {
  return text.split("\n\n").flatMap((block) => {
    const event = /^event: ?(.*)/m.exec(block)?.[1];
    if (event === undefined) return [];
    const data = [...block.matchAll(/^data: ?(.*)/gm)].map(([, line]) => line).join("\n");
    const facts = [...(/^id:/m.test(block) ? ["id"] : []), ...(/^[[{]/.test(data) ? jsonFacts(JSON.parse(data)) : [data])];
    return facts.map((fact) => `event ${event} ${fact}`);
  });
}

async function bodyFacts(response: Response, isAdmin: boolean): Promise<string[]> {
  const text = await response.text();
  const type = response.headers.get("content-type") ?? "";
  if (type.startsWith("text/event-stream")) return eventFacts(text);
  if (!type.startsWith("application/json") || text === "" || response.url.endsWith("/openapi.json")) return [];
  const body = JSON.parse(text);
  // In the admin API, `error` is a sentence. In the stream protocols, it is a code.
  const code = !isAdmin && typeof body.error === "string" ? [`error ${body.error}`] : [];
  // Whether an activity figure is null depends on timing.
  return [...code, ...jsonFacts(body, !response.url.includes("/admin/activity"))];
}

function prober(surface: Surface, listener: string, base: string): Probe {
  return async (label, request, headers = {}, body) => {
    const [method = "", path = ""] = request.split(" ");
    const response = await fetch(base + path, { method, headers, body: body ?? null, redirect: "manual" });
    const facts = await bodyFacts(response, listener === "admin");
    surface[`${listener}: ${label}`] = [`status ${response.status}`, ...headerFacts(response.headers), ...facts];
    return response;
  };
}

async function probePico(probe: Probe): Promise<void> {
  const records = [
    { key: "k", headers: [{ name: "h", value: "v" }], body: "text" },
    { key_b64: "/w==", headers: [{ name: "h", value_b64: "/w==" }], body_b64: "/w==" },
  ];
  // Version 1, one record, no key, no headers, the body "x".
  const binaryBatch = Buffer.from("0100000001ffffffff000000000000000178", "hex");
  await probe("create", "PUT /p", { ...TEXT, "pico-ttl": "86400" });
  await probe("create again", "PUT /p", { ...TEXT, "pico-ttl": "86400" });
  await probe("create with other settings", "PUT /p", JSON_TYPE);
  await probe("create closed", "PUT /p-closed", { "pico-expires-at": "9999-01-01T00:00:00Z", "pico-closed": "true" }, "x");
  await probe("append", "POST /p", { "pico-key": "k", "pico-match-seq": "0" }, "one");
  await probe("append a JSON batch", "POST /p", { "content-type": "application/vnd.picomq.batch+json" }, JSON.stringify({ records }));
  await probe("append a binary batch", "POST /p", { "content-type": "application/vnd.picomq.batch" }, binaryBatch);
  await probe("append at another tail", "POST /p", { "pico-match-seq": "0" }, "x");
  await probe("append too much", "POST /p", {}, "x".repeat(REQUEST_BYTES_MAX + 1));
  await probe("append to a missing stream", "POST /missing", {}, "x");
  await probe("producer starts after 0", "POST /p", producerHeaders("pico", "w", 1, 1), "x");
  await probe("producer appends", "POST /p", producerHeaders("pico", "w", 1, 0), "x");
  await probe("producer retries", "POST /p", producerHeaders("pico", "w", 1, 0), "x");
  await probe("producer skips", "POST /p", producerHeaders("pico", "w", 1, 5), "x");
  await probe("producer is fenced", "POST /p", producerHeaders("pico", "w", 0, 0), "x");
  await probe("head", "HEAD /p");
  await probe("head of a missing stream", "HEAD /missing");
  await probe("read", "GET /p", LOCAL_ORIGIN);
  const page = await probe("read a page", "GET /p?seq=1&count=1");
  await probe("read an unchanged page", "GET /p?seq=1&count=1", { "if-none-match": page.headers.get("etag") ?? "" });
  await probe("read raw", "GET /p?format=raw&bytes=1");
  await probe("read binary", "GET /p?format=binary");
  await probe("read from now", "GET /p?seq=now");
  await probe("read committed", "GET /p", { "pico-read": "committed" });
  await probe("read beyond the tail", "GET /p?seq=99");
  await probe("long poll", "GET /p?live=long-poll");
  await probe("list", "GET /?prefix=/p");
  await probe("list a page", "GET /?limit=1&start_after=/");
  await probe("trim", "POST /p", { "pico-trim-seq": "1" });
  await probe("read trimmed records", "GET /p?seq=0");
  await probe("close", "POST /p", { "pico-closed": "true" });
  await probe("append to a closed stream", "POST /p", {}, "x");
  await probe("long poll at the end", "GET /p?seq=now&live=long-poll");
  await probe("SSE", "GET /p?live=sse", { "last-event-id": "1" });
  await probe("delete", "DELETE /p-closed");
  await probe("delete a missing stream", "DELETE /p-closed");
}

async function probeDurableStreams(probe: Probe): Promise<void> {
  const fork = { "stream-forked-from": "/d", "stream-fork-offset": "00000000000000000001" };
  await probe("create", "PUT /d", { ...JSON_TYPE, "stream-ttl": "86400" }, '[{"a":1}]');
  await probe("create again", "PUT /d", { ...JSON_TYPE, "stream-ttl": "86400" });
  await probe("create with other settings", "PUT /d", TEXT);
  await probe("create closed", "PUT /d-closed", { "stream-expires-at": "9999-01-01T00:00:00Z", "stream-closed": "true" }, Buffer.from("x"));
  await probe("append", "POST /d", { ...JSON_TYPE, "stream-seq": "b" }, "2");
  await probe("append an old Stream-Seq", "POST /d", { ...JSON_TYPE, "stream-seq": "a" }, "2");
  await probe("append another type", "POST /d", TEXT, "x");
  await probe("append invalid JSON", "POST /d", JSON_TYPE, "{");
  await probe("append too much", "POST /d", JSON_TYPE, "1".repeat(REQUEST_BYTES_MAX + 1));
  await probe("producer appends", "POST /d", { ...producerHeaders("ds", "w", 1, 0), ...JSON_TYPE }, "3");
  await probe("producer retries", "POST /d", { ...producerHeaders("ds", "w", 1, 0), ...JSON_TYPE }, "3");
  await probe("producer skips", "POST /d", { ...producerHeaders("ds", "w", 1, 5), ...JSON_TYPE }, "3");
  await probe("producer is fenced", "POST /d", { ...producerHeaders("ds", "w", 0, 0), ...JSON_TYPE }, "3");
  await probe("head", "HEAD /d");
  await probe("head of a closed stream", "HEAD /d-closed");
  await probe("read", "GET /d?offset=-1", LOCAL_ORIGIN);
  await probe("read a missing stream", "GET /missing");
  await probe("long poll", "GET /d?offset=-1&live=long-poll");
  await probe("fork", "PUT /d-fork", { ...JSON_TYPE, ...fork });
  await probe("close", "POST /d", { "stream-closed": "true" });
  await probe("append to a closed stream", "POST /d", JSON_TYPE, "4");
  await probe("long poll at the end", "GET /d?offset=now&live=long-poll");
  await probe("SSE", "GET /d?offset=-1&live=sse");
  await probe("SSE of bytes", "GET /d-closed?offset=-1&live=sse");
  await probe("delete", "DELETE /d");
  await probe("read a deleted source", "GET /d");
}

async function probeAdmin(probe: Probe, { admin }: Server): Promise<void> {
  for (const path of ["/", "/docs", "/health", "/ready", "/metrics", "/openapi.json", "/missing"]) await probe(path, `GET ${path}`);
  await probe("HEAD", "HEAD /health");
  await probe("hold deletion", "POST /admin/gc", JSON_TYPE, '{"holdSeconds":3600}');
  await probe("deletion status", "GET /admin/gc");
  await probe("release deletion", "POST /admin/gc", JSON_TYPE, '{"release":true}');
  await probe("invalid hold", "POST /admin/gc", JSON_TYPE, '{"holdSeconds":0}');
  await probe("unknown field", "POST /admin/gc", JSON_TYPE, '{"holdSeconds":1,"other":1}');
  await probe("body that is not JSON", "POST /admin/gc", TEXT, '{"release":true}');
  await probe("start a scrub", "POST /admin/scrub", JSON_TYPE, '{"verify":true,"deleteOrphans":false,"minAgeSeconds":86400}');
  await eventually("the scrub ends", async () => !(await getJson<{ running: boolean }>(`${admin}/admin/scrub`)).running, WAIT_MS_MAX);
  await probe("scrub result", "GET /admin/scrub");
  await probe("cluster", "GET /admin/cluster");
  await probe("nodes", "GET /admin/nodes");
  await probe("set slots", "POST /admin/nodes/1", JSON_TYPE, '{"slots":1}');
  await probe("set slots of an unknown node", "POST /admin/nodes/99", JSON_TYPE, '{"slots":1}');
  await probe("remove a live node", "DELETE /admin/nodes/1");
  await probe("transfer a missing stream", "POST /admin/transfer", JSON_TYPE, '{"stream":"/missing","toNode":1}');
  await probe("stream with producers", "GET /admin/streams/p");
  await probe("fork", "GET /admin/streams/d-fork");
  await probe("source of a fork", "GET /admin/streams/d");
  await probe("missing stream", "GET /admin/streams/missing");
  await probe("read through /pico", "GET /pico/p?seq=1");
  await probe("list through /pico", "GET /pico");
  await eventually(
    "there is a sample",
    async () => (await getJson<{ samples: unknown[] }>(`${admin}/admin/activity`)).samples.length > 0,
    WAIT_MS_MAX,
  );
  await probe("activity", "GET /admin/activity?since=0");
}

export async function httpSurface(server: Server): Promise<Surface> {
  const surface: Surface = {};
  const pico = prober(surface, "pico", server.pico);
  const ds = prober(surface, "ds", server.ds);
  const admin = prober(surface, "admin", server.admin);
  await probePico(pico);
  await probeDurableStreams(ds);
  await pico("read a deleted source", "GET /d");
  await pico("create over a deleted source", "PUT /d");
  for (const [probe, path] of [
    [pico, "/p"],
    [ds, "/p"],
    [admin, "/admin/cluster"],
  ] as const) {
    await probe("preflight", `OPTIONS ${path}`, PREFLIGHT);
    await probe("foreign origin", `GET ${path}`, FOREIGN_ORIGIN);
    await probe("unsupported method", `PATCH ${path}`);
  }
  for (const probe of [pico, ds]) await probe("invalid name", "GET /%ff");
  await probeAdmin(admin, server);
  return surface;
}

/** The responses that need two nodes. `other` is node 2, and it has no streams yet. */
export async function clusterHttpSurface(owner: Server, other: Server): Promise<Surface> {
  const surface: Surface = {};
  const admin = prober(surface, "admin", owner.admin);
  await fetch(`${owner.pico}/moved`, { method: "PUT", body: "x" });
  await admin("transfer", "POST /admin/transfer", JSON_TYPE, '{"stream":"/moved","toNode":2}');
  for (const server of [owner, other]) {
    await eventually(
      "the stream has moved",
      async () => {
        const response = await fetch(`${server.admin}/admin/streams/moved`);
        const stream = (await response.json()) as { nodeId?: number | null; pendingTransfer?: unknown };
        return stream.nodeId === 2 && stream.pendingTransfer === null;
      },
      WAIT_MS_MAX,
    );
  }
  await prober(surface, "pico", owner.pico)("redirect", "GET /moved");
  await prober(surface, "ds", owner.ds)("redirect", "GET /moved");
  await prober(surface, "pico", other.pico)("read a moved stream", "GET /moved");
  await admin("uploaded stream", "GET /admin/streams/moved");
  await admin("cluster after a transfer", "GET /admin/cluster");
  return surface;
}
