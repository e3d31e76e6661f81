import { expect, test } from "bun:test";
import { openExchange } from "../../../../src/api/http/server/exchange.ts";
import { toApiRequest } from "../../../../src/node/admin/http/api-request.ts";
import { documentRoutes } from "../../../../src/node/admin/routes/openapi.ts";

test("the document is cached, and rebuilt when the URL of the Durable Streams listener changes", async () => {
  let builds = 0;
  let url: string | null = null;
  const app = documentRoutes({ durableStreamsUrl: () => url }, async (durableStreamsUrl) => {
    builds += 1;
    return { durableStreamsUrl };
  });
  const get = async () => (await app.handle(toApiRequest(openExchange(new Request("http://127.0.0.1/openapi.json"), null)))).json();
  expect([await get(), await get(), builds]).toEqual([{ durableStreamsUrl: null }, { durableStreamsUrl: null }, 1]);
  url = "http://127.0.0.1:4438";
  expect([await get(), await get(), builds]).toEqual([{ durableStreamsUrl: url }, { durableStreamsUrl: url }, 2]);
});
