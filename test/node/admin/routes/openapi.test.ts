import { expect, test } from "bun:test";
import { openExchange } from "../../../../src/api/http/server/exchange.ts";
import { toApiRequest } from "../../../../src/node/admin/http/api-request.ts";
import { documentRoutes } from "../../../../src/node/admin/routes/openapi.ts";

test.each([
  ["/openapi.json", "admin", "durableStreams"],
  ["/openapi/pico.json", "pico", "pico"],
] as const)("%s is cached, and rebuilt when the URL of the listener that it names changes", async (path, name, listener) => {
  let builds = 0;
  const urls: Record<typeof listener, string | null> = { pico: null, durableStreams: null };
  const builderOf = (document: string) => async (url: string | null) => {
    builds += 1;
    return { document, url };
  };
  const source = { picoUrl: () => urls.pico, durableStreamsUrl: () => urls.durableStreams };
  const app = documentRoutes(source, { admin: builderOf("admin"), pico: builderOf("pico") });
  const get = async () => (await app.handle(toApiRequest(openExchange(new Request(`http://127.0.0.1${path}`), null)))).json();
  const before = { document: name, url: null };
  expect([await get(), await get(), builds]).toEqual([before, before, 1]);
  urls[listener] = "http://127.0.0.1:4438";
  const after = { document: name, url: urls[listener] };
  expect([await get(), await get(), builds]).toEqual([after, after, 2]);
});
