import { expect, test } from "bun:test";
import { openExchange } from "../../../../src/api/http/server/exchange.ts";
import { gatherRequests } from "../../../../src/api/sqs/server/gathering.ts";

test("small requests begin at the end of their turn, in order, and others at once", async () => {
  const endsOfTurns: (() => void)[] = [];
  const begun: string[] = [];
  const handle = gatherRequests({ soon: (run) => void endsOfTurns.push(run) }, ({ rawPath }) => {
    begun.push(rawPath);
    return new Response(rawPath);
  });
  const serve = (path: string, headers: Record<string, string>) =>
    handle(openExchange(new Request(`http://localhost${path}`, { method: "POST", headers }), null));

  const first = serve("/first", { "content-length": "100" });
  void serve("/large", { "content-length": "100000" });
  void serve("/unknown-length", {});
  const second = serve("/second", { "content-length": "100" });
  await Promise.resolve();
  expect([begun.splice(0), endsOfTurns.length]).toEqual([["/large", "/unknown-length"], 1]);

  endsOfTurns.pop()?.();
  const later = serve("/later", { "content-length": "100" });
  await Promise.all([first, second]);
  expect(begun).toEqual(["/first", "/second"]);
  endsOfTurns.pop()?.();
  expect(await (await later).text()).toBe("/later");
});
