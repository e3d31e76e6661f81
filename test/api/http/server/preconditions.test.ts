import { describe, expect, test } from "bun:test";
import { useServedNodes } from "../../../support/served-node.ts";

const serve = useServedNodes();

async function statusOf(url: string, method: string, headers: Record<string, string> = {}) {
  const body = method === "POST" ? "more" : null;
  return (await fetch(url, { method, headers: { "content-type": "text/plain", ...headers }, body })).status;
}

async function etagOf(url: string, method = "GET") {
  return (await fetch(url, { method })).headers.get("etag") ?? "";
}

describe.each(["pico", "durableStreams"] as const)("conditional requests on the %s listener", (listener) => {
  async function serveOneRecord() {
    const served = await serve();
    await served.append("one");
    return { ...served, url: served[listener] };
  }

  test.each(["DELETE", "POST", "PUT", "GET", "HEAD"])("%s with a wrong or weak If-Match gets 412 and changes nothing", async (method) => {
    const { url } = await serveOneRecord();
    const etag = await etagOf(url);
    for (const tag of ['"wrong"', `W/${etag}`, ""]) expect(await statusOf(url, method, { "if-match": tag })).toBe(412);
    expect(await etagOf(url)).toBe(etag);
  });

  test.each(["GET", "HEAD"])("the ETag of a %s allows a delete only until the next append", async (method) => {
    const { url, append } = await serveOneRecord();
    const stale = await etagOf(url, method);
    await append("two");
    expect(await statusOf(url, "DELETE", { "if-match": stale })).toBe(412);
    expect(await statusOf(url, "DELETE", { "if-match": `${stale}, ${await etagOf(url, method)}` })).toBe(204);
  });

  test("the ETag of a deleted stream does not match its successor", async () => {
    const { url, append } = await serveOneRecord();
    const etag = await etagOf(url);
    await statusOf(url, "DELETE");
    await statusOf(url, "PUT");
    await append("one");
    expect(await statusOf(url, "DELETE", { "if-match": etag })).toBe(412);
    expect(await statusOf(url, "DELETE", { "if-match": "*" })).toBe(204);
    expect(await statusOf(url, "DELETE", { "if-match": "*" })).toBe(404);
  });

  test("of concurrent appends with the same If-Match, one succeeds", async () => {
    const { url } = await serveOneRecord();
    const headers = { "if-match": await etagOf(url, "HEAD") };
    const statuses = await Promise.all(Array.from({ length: 8 }, () => statusOf(url, "POST", headers)));
    expect(statuses.filter((status) => status !== 412)).toEqual([listener === "pico" ? 200 : 204]);
  });

  test("of concurrent creates with If-None-Match: *, one succeeds, whatever their settings", async () => {
    const url = (await serve(null))[listener];
    const types = ["text/plain", "text/plain", "image/png", "image/png"];
    const statuses = await Promise.all(types.map((type) => statusOf(url, "PUT", { "if-none-match": "*", "content-type": type })));
    expect(statuses.toSorted()).toEqual([201, 412, 412, 412]);
  });

  test.each(["PUT", "POST", "DELETE"])("%s with If-None-Match: * gets 412 on an existing stream", async (method) => {
    expect(await statusOf((await serveOneRecord()).url, method, { "if-none-match": "*" })).toBe(412);
  });

  test("PUT with If-Match does not create a stream", async () => {
    const url = (await serve(null))[listener];
    expect([await statusOf(url, "PUT", { "if-match": "*" }), await statusOf(url, "HEAD")]).toEqual([412, 404]);
  });

  test.each(["GET", "HEAD"])("%s compares If-None-Match weakly, as a list", async (method) => {
    const { url } = await serveOneRecord();
    const etag = await etagOf(url);
    for (const tag of [etag, `"other", W/${etag}`, "*"]) expect(await statusOf(url, method, { "if-none-match": tag })).toBe(304);
    expect(await statusOf(url, method, { "if-none-match": '"other"' })).toBe(200);
  });
});

test("a trim with a wrong If-Match drops nothing", async () => {
  const { pico, append } = await serve();
  await append("one");
  expect((await fetch(pico, { method: "POST", headers: { "pico-trim-seq": "1", "if-match": '"wrong"' } })).status).toBe(412);
  expect(await (await fetch(`${pico}?format=raw`)).text()).toBe("one");
});
