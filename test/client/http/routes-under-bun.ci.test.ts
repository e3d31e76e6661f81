/** Under Bun, a live read and a request of high priority take the same route as a plain request, whatever the proxy variables and the resolver say. */
import { expect, test } from "bun:test";
import { join } from "node:path";

const PROGRAM = `
  import { withPriority } from ${JSON.stringify(join(import.meta.dir, "../../../src/client/http/priority-fetch.ts"))};
  const send = withPriority(fetch);
  const init = { method: "GET", headers: new Headers(), signal: new AbortController().signal };
  const routeOf = async (query, priority) => (await send(process.argv[1] + query, { ...init, priority })).text();
  console.log(await routeOf(""), await routeOf("?live=long-poll"), await routeOf("", "high"));
  process.exit(0);
`;
const WITH_PROXY = { HTTP_PROXY: "http://PROXY" };

test.each([
  ["direct", "127.0.0.1", { HTTPS_PROXY: "http://PROXY" }],
  ["proxy", "127.0.0.1", WITH_PROXY],
  ["proxy", "127.0.0.1", { HTTP_PROXY: "PROXY" }],
  ["proxy", "127.0.0.1", { ALL_PROXY: "http://PROXY" }],
  ["direct", "127.0.0.1", { ...WITH_PROXY, NO_PROXY: "other, 127.0.0.0/8" }],
  ["proxy", "127.0.0.1", { ...WITH_PROXY, NO_PROXY: "10.0.0.0/8,::/0,127.0.0.1:1,.0.0.1" }],
  ["proxy", "127.0.0.1", { ...WITH_PROXY, NO_PROXY: "127.0.0.1", no_proxy: "other" }],
  ["direct", "127.0.0.1", { ...WITH_PROXY, NO_PROXY: "*" }],
  ["direct", "localhost", { ...WITH_PROXY, NO_PROXY: "other *.LOCALHOST" }],
  ["proxy", "localhost", { ...WITH_PROXY, NO_PROXY: "host" }],
])("all go by the route %s to %s with %j", async (route, host, variables) => {
  using proxy = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response("proxy") });
  using server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response("direct") });
  const env = Object.fromEntries(Object.entries(variables).map(([name, value]) => [name, value.replace("PROXY", proxy.url.host)]));
  const child = Bun.spawn([process.execPath, "--eval", PROGRAM, `http://${host}:${server.port}/chat`], { env, stderr: "inherit" });
  expect(await child.stdout.text()).toBe(`${route} ${route} ${route}\n`);
});

test.each(["127.0.0.1", "::1"])("all reach a name under localhost at %s, whatever the system's resolver knows", async (hostname) => {
  using server = Bun.serve({ hostname, port: 0, fetch: () => new Response("direct") });
  const env = { HTTP_PROXY: "http://127.0.0.1:1", NO_PROXY: "localhost" };
  const child = Bun.spawn([process.execPath, "--eval", PROGRAM, `http://pico.localhost:${server.port}/chat`], { env, stderr: "inherit" });
  expect(await child.stdout.text()).toBe("direct direct direct\n");
});
