/** Both listeners against RFC 9110 and the Fetch standard, and requests that are spelled for the other listener. */
import { describe, expect, test } from "bun:test";
import { useServedNodes } from "../../support/served-node.ts";

const serve = useServedNodes();

describe.each([
  ["pico", "Pico"],
  ["durableStreams", "Stream"],
] as const)("the %s listener", (listener, prefix) => {
  test("treats a content type or close flag that is repeated with the same value as sent once", async () => {
    const url = (await serve(null))[listener];
    const type = { "content-type": "Text/Plain, text/plain; charset=utf-8" };
    expect((await fetch(url, { method: "PUT", headers: type })).headers.get("content-type")).toBe("text/plain; charset=utf-8");
    const closed = await fetch(url, { method: "POST", headers: { ...type, [`${prefix}-Closed`]: "true, TRUE" }, body: "x" });
    expect([closed.ok, closed.headers.get(`${prefix}-Closed`)]).toEqual([true, "true"]);
  });

  test.each([
    ["Content-Type", "text/plain, application/json"],
    [`${prefix}-Closed`, "true, false"],
    ["Content-Range", "bytes 5-9/10"],
  ])("rejects %s: %s by name", async (name, value) => {
    const url = (await serve(null))[listener];
    const response = await fetch(url, { method: "PUT", headers: { [name]: value } });
    expect([response.status, (await fetch(url)).status]).toEqual([400, 404]);
    expect(await response.text()).toContain(name);
  });

  test.each(["video/webm;codecs=vp8,opus", 'text/plain; note="a/b, c/d"'])("keeps the comma in %s", async (type) => {
    const response = await fetch((await serve(null))[listener], { method: "PUT", headers: { "content-type": type } });
    expect(response.headers.get("content-type")).toBe(type);
  });

  test("does not claim in a response to HEAD that the stream is empty", async () => {
    const served = await serve();
    await served.append("data");
    const response = await fetch(served[listener], { method: "HEAD" });
    expect([response.status, response.headers.get("content-length")]).toEqual([200, null]);
  });

  test("a preflight allows conditional, reconnect and tracing headers, but extra ones only for an allowed page", async () => {
    const url = (await serve())[listener];
    const preflight = async (origin: string) =>
      (await fetch(url, { method: "OPTIONS", headers: { origin, "access-control-request-headers": "traceparent,if-match" } })).headers;
    const allowed = await preflight("http://localhost:3000");
    expect(allowed.get("access-control-allow-headers")?.toLowerCase().split(", ")).toContainValues([
      "if-match",
      "last-event-id",
      "traceparent",
    ]);
    expect([allowed.get("access-control-max-age"), allowed.get("allow")]).toEqual(["600", "GET, PUT, POST, DELETE, HEAD, OPTIONS"]);
    expect((await preflight("http://other.example")).get("access-control-allow-headers")).not.toContain("traceparent");
  });
});

test("HEAD of the stream list succeeds, as GET does", async () => {
  expect((await fetch(new URL("/", (await serve()).pico), { method: "HEAD" })).status).toBe(200);
});

describe("forks", () => {
  test.each([
    ["percent-encoded", () => "/caf%C3%A9"],
    ["in UTF-8, as curl sends it", () => "/caf\xC3\xA9"],
    ["in Latin-1, as fetch sends it", () => "/caf\xE9"],
    ["as the URL from Location", (location: string) => location],
  ])("Stream-Forked-From names its source %s", async (_, reference) => {
    const url = (await serve(null)).durableStreams;
    const source = await fetch(new URL("/café", url), { method: "PUT", body: "shared" });
    await fetch(url, { method: "PUT", headers: { "stream-forked-from": reference(source.headers.get("location") ?? "") } });
    expect(await (await fetch(url)).text()).toBe("shared");
  });

  test("a fork made at the tail can be repeated with that offset", async () => {
    const served = await serve();
    await served.append("one");
    const fork = async (headers = {}) =>
      (await fetch(`${served.durableStreams}-fork`, { method: "PUT", headers: { "stream-forked-from": "/s", ...headers } })).status;
    expect([await fork(), await fork({ "stream-fork-offset": "1" }), await fork({ "stream-fork-offset": "0" })]).toEqual([201, 200, 409]);
  });
});

describe("a request in another spelling", () => {
  test.each([
    ["pico", "offset=1", "seq"],
    ["pico", "Seq=1", "seq"],
    ["pico", "position=1", "seq"],
    ["pico", "startSeq=1", "seq"],
    ["pico", "from=1&live=sse", "seq"],
    ["durableStreams", "seq=1", "offset"],
  ] as const)("%s: ?%s is rejected and names %s", async (listener, query, right) => {
    const response = await fetch(`${(await serve())[listener]}?${query}`);
    expect(response.status).toBe(400);
    expect(await response.text()).toContain(`the position is called ${right}`);
  });

  test.each(["", "&live=sse", "&live=long-poll"])("a topic's position%s finds that a missing name does not exist", async (live) => {
    expect((await fetch(`${(await serve(null)).pico}?position=AQm7ueLIrDQBAQEAATZOleE${live}`)).status).toBe(404);
  });

  test("an unknown parameter is still ignored, and so is a wrong position next to the right one", async () => {
    const { pico } = await serve();
    for (const query of ["_=123", "seq=0&offset=5"]) expect((await fetch(`${pico}?${query}`)).status).toBe(200);
  });

  test.each([
    ["pico", "Stream-TTL", "Pico-TTL"],
    ["pico", "Producer-Id", "Pico-Producer-Id"],
    ["pico", "Stream-Forked-From", "--ds-listen"],
    ["durableStreams", "Pico-Expires-At", "Stream-Expires-At"],
    ["durableStreams", "Pico-Key", "--listen"],
  ] as const)("%s: header %s is rejected and names %s", async (listener, name, remedy) => {
    const response = await fetch((await serve(null))[listener], { method: "PUT", headers: { [name]: "60" } });
    expect(response.status).toBe(400);
    expect(await response.text()).toContain(remedy);
  });
});
