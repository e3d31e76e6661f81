import { describe, expect, test } from "bun:test";
import { OPTION_DEFAULTS } from "../../../support/option-defaults.ts";
import { useServedNodes } from "../../../support/served-node.ts";

const serve = useServedNodes();

const BASICS = { kafkaTopic: "s", contentType: "text/plain", partitions: 1, retentionMs: null, retentionBytes: null };
const NO_LIMITS = { ...BASICS, ...OPTION_DEFAULTS };
const HOUR_MS = 3_600_000;

const patch = (url: string, body: string | Uint8Array, headers: Record<string, string> = {}) =>
  fetch(url, { method: "PATCH", body, headers });

describe.each([
  ["pico", "Pico", "Stream"],
  ["durableStreams", "Stream", "Pico"],
] as const)("on the %s listener", (listener, prefix, otherPrefix) => {
  const MS = `${prefix}-Retention-Ms`;
  const BYTES = `${prefix}-Retention-Bytes`;

  /** Starts a node with the stream `/s`. */
  async function start(options: Parameters<typeof serve>[1] = {}) {
    const served = await serve("text/plain", options);
    const { origin } = new URL(served[listener]);
    return {
      ...served,
      origin,
      config: `${origin}/_streams/s`,
      put: (headers: Record<string, string>) => fetch(`${origin}/new`, { method: "PUT", headers }),
    };
  }

  const limitsOf = ({ headers }: Response) => [headers.get(MS), headers.get(BYTES)];

  test("PUT sets retention, which HEAD, the configuration and the list report", async () => {
    const { origin, pico, put } = await start();
    const created = await put({ [MS]: String(HOUR_MS), [BYTES]: "0" });
    expect([created.status, ...limitsOf(created)]).toEqual([201, "3600000", "0"]);
    expect(limitsOf(await fetch(`${origin}/new`, { method: "HEAD" }))).toEqual(["3600000", "0"]);
    expect(limitsOf(await fetch(`${origin}/s`, { method: "HEAD" }))).toEqual([null, null]);
    expect(await (await fetch(`${origin}/_streams/new`)).json()).toEqual({
      ...NO_LIMITS,
      kafkaTopic: "new",
      contentType: "application/octet-stream",
      retentionMs: HOUR_MS,
      retentionBytes: 0,
    });
    const list = await (await fetch(new URL("/?prefix=/new", pico))).json();
    expect(list).toMatchObject({ items: [{ retention_ms: HOUR_MS, retention_bytes: 0 }] });
  });

  test("a repeated PUT must have the same limits", async () => {
    const { put } = await start();
    await put({ [MS]: "5000" });
    expect((await put({ [MS]: "5000" })).status).toBe(200);
    for (const headers of [{ [MS]: "5001" }, { [MS]: "5000", [BYTES]: "1" }, {}]) {
      const response = await put(headers);
      expect([response.status, await response.text()]).toEqual([409, expect.stringContaining("retention 5000 ms")]);
    }
  });

  test.each([
    [MS, "-1", "whole number"],
    [MS, "1h", "whole number"],
    [BYTES, "9007199254740992", "2^53-1"],
    [`${prefix}-Retention`, "1", `use ${MS} or ${BYTES}`],
    [`${otherPrefix}-Retention-Ms`, "1", `use ${MS}`],
    [`${otherPrefix}-Retention-Bytes`, "1", `use ${BYTES}`],
  ])("PUT with %s: %s is rejected and creates nothing", async (name, value, message) => {
    const { origin, put } = await start();
    const response = await put({ [name]: value });
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(message)]);
    expect((await fetch(`${origin}/_streams/new`)).status).toBe(404);
  });

  test("PATCH keeps absent members, removes null ones and returns the new document", async () => {
    const { origin, config } = await start();
    const change = async (members: object) => (await patch(config, JSON.stringify(members))).json();
    expect(await change({ retentionMs: HOUR_MS })).toEqual({ ...NO_LIMITS, retentionMs: HOUR_MS });
    expect(await change({ retentionBytes: 9 })).toEqual({ ...NO_LIMITS, retentionMs: HOUR_MS, retentionBytes: 9 });
    expect(limitsOf(await fetch(`${origin}/s`, { method: "HEAD" }))).toEqual(["3600000", "9"]);
    expect(await change({ retentionMs: null })).toEqual({ ...NO_LIMITS, retentionBytes: 9 });
    expect(await change({})).toEqual({ ...NO_LIMITS, retentionBytes: 9 });
    expect(await change(BASICS)).toEqual(NO_LIMITS);
  });

  test.each([
    ['{"retentionMs":1,"retentionBytes":-1}', "it is -1"],
    ['{"retentionMs":1.5}', "it is 1.5"],
    ['{"retentionMs":9007199254740993}', "2^53-1"],
    ['{"retentionMs":"1h"}', "it is the string"],
    ['{"retentionMs":1,"partitions":1025}', "from 1 to 1024"],
    ['{"partitions":0}', "partitions must be a whole number"],
    ['{"kafkaTopic":"t"}', "follows from the stream"],
    ['{"retentionMs":1,"contentType":null}', "contentType must be a media type"],
    ['{"contentType":"text/plain\\r\\nx: y"}', "contentType must be a media type"],
    ['{"retention_ms":1}', "unknown member"],
    ["[]", "JSON object"],
    ["null", "JSON object"],
    ["retentionMs=1", "JSON object"],
    ["", "JSON object"],
  ])("PATCH with the body %j is rejected and changes nothing", async (body, message) => {
    const { config } = await start();
    const response = await patch(config, body);
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(message)]);
    expect(await (await fetch(config)).json()).toEqual(NO_LIMITS);
  });

  test("PATCH rejects a body that is too large or not UTF-8, a condition, and an unknown stream", async () => {
    const { config } = await start();
    expect((await patch(config, `{${" ".repeat(20_000)}}`)).status).toBe(413);
    expect((await patch(config, Uint8Array.of(0xff))).status).toBe(400);
    expect((await patch(config, '{"retentionMs":1}', { "if-match": '"x"' })).status).toBe(400);
    expect((await patch(`${config}x`, '{"retentionMs":1}')).status).toBe(404);
  });

  test("the name is decoded once, and may have the greatest length", async () => {
    const { node, origin } = await start();
    const longest = "n".repeat(1023);
    for (const name of ["/a/b c", "/%61", `/${longest}`]) await node.create(name);
    const statusOf = async (path: string) => (await fetch(`${origin}/_streams${path}`)).status;
    const paths = ["/a/b%20c", "/a%2Fb%20c", "/%2561", `/${longest}`, "/%61", "/", "", "/%zz"];
    expect(await Promise.all(paths.map(statusOf))).toEqual([200, 200, 200, 200, 404, 404, 404, 400]);
  });

  test("requests are redirected to the stream's owner", async () => {
    const elsewhere = { kind: "elsewhere", address: "http://127.0.0.1:1", node: { nodeId: 2, nodeEpoch: 1 } } as const;
    const { config } = await start({ router: { route: (name) => (name === "/s" ? elsewhere : { kind: "here" }), isLost: () => false } });
    for (const request of [{}, { method: "PATCH", body: "{}" }]) {
      const response = await fetch(config, { ...request, redirect: "manual" });
      expect([response.status, response.headers.get("location")]).toEqual([307, "http://127.0.0.1:1/_streams/s"]);
    }
  });

  test("web pages may send PATCH and the retention headers, and read those headers", async () => {
    const { origin, config } = await start();
    const preflight = async (url: string) => (await fetch(url, { method: "OPTIONS", headers: { origin: "http://localhost:1" } })).headers;
    expect((await preflight(config)).get("access-control-allow-methods")).toContain("PATCH");
    const headers = await preflight(`${origin}/s`);
    expect(headers.get("access-control-allow-methods")).not.toContain("PATCH");
    expect(headers.get("access-control-allow-headers")).toContain(`${MS}, ${BYTES}`);
    expect(headers.get("access-control-expose-headers")).toContain(`${MS}, ${BYTES}`);
  });
});

test("a Pico append with a retention header is rejected with the remedy", async () => {
  const { pico } = await serve();
  const response = await fetch(pico, { method: "POST", body: "x", headers: { "pico-retention-ms": "1" } });
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining("PATCH /_streams/{name}")]);
});

test("the Allow header of OPTIONS depends on the path", async () => {
  const { pico } = await serve();
  const allowOf = async (path: string) => (await fetch(new URL(path, pico), { method: "OPTIONS" })).headers.get("allow");
  expect([await allowOf("/"), await allowOf("/_streams/s")]).toEqual(["GET, HEAD, OPTIONS", "GET, HEAD, PATCH, POST, OPTIONS"]);
  expect(await allowOf("/_sys/topics/s")).toBe("GET, HEAD, POST, OPTIONS");
});

test("a method that the path does not have gets 405, except that PUT tries to create a reserved name", async () => {
  const { pico } = await serve();
  const statusOf = async (method: string, path: string) => (await fetch(new URL(path, pico), { method })).status;
  expect([await statusOf("DELETE", "/_streams/s"), await statusOf("DELETE", "/_sys/topics/s")]).toEqual([405, 405]);
  expect(await statusOf("PUT", "/_streams/s")).toBe(400);
});
