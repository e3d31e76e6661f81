/**
 * A message may normally be reworded, but these may not. The clients, the command line and the dashboard up to 0.6.0 know no subcodes,
 * and decide what to do by the patterns below. For example, they would fail to make a payload's URL on a node without auth.
 */
import { afterAll, describe, expect, test } from "bun:test";
import { hasSubcode } from "../../src/client/core/errors/subcodes.ts";
import { Transport } from "../../src/client/http/transport.ts";
import { PicoClient } from "../../src/client/index.ts";
import { picoError } from "../../src/client/pico/errors.ts";
import { AUTH, issue, ok, READ_WRITE, revoke, send } from "../services/auth/secure-cluster.ts";
import { MemoryNode } from "../support/memory-node.ts";

const node = await MemoryNode.start();
afterAll(() => node[Symbol.asyncDispose]());

await ok(null, `${node.pico}/framed`, { method: "PUT" });
await ok(null, `${node.pico}/_streams/framed`, { method: "PATCH", body: { valueFormat: "registry" } });
await ok(null, `${node.pico}/framed`, { method: "POST", body: "\0\0\0\0\x01a" });

const CLIENT_ERRORS = [
  ["reserved_path", "POST", "/_sys/a-later-route", /\/_sys/],
  ["auth_off", "POST", "/_sys/sign", /without --auth required/],
  ["no_stream", "GET", "/missing", /^there is no stream \/missing$/],
  ["no_queue", "GET", "/_sys/queues/missing", /^there is no queue "missing"/],
] as const;

const DASHBOARD_ERROR = ["schema_registry", "GET", "/framed?seq=0&decode=text", /schema registry/] as const;

describe("the wording that released programs read", () => {
  test.each([...CLIENT_ERRORS, DASHBOARD_ERROR])("%s keeps its message beside the subcode", async (subcode, method, path, pattern) => {
    const response = await send(null, node.pico + path, { method });
    expect(response.headers.get("pico-subcode")).toBe(subcode);
    expect((await response.json()).message).toMatch(pattern);
  });

  test("a node of 0.6.0 recognizes a peer's error by the first member of its body", async () => {
    expect(await (await send(null, `${node.pico}/missing`)).text()).toStartWith('{"error":"');
  });

  test("a rejected token's message ends with the advice that the command line replaces", async () => {
    await using secure = await MemoryNode.start({ auth: AUTH });
    const messageFor = async (token: string | null) => (await (await send(token, `${secure.pico}/a`)).json()).message;
    const revoked = await issue(secure, { ...READ_WRITE, streams: [{ prefix: "/" }] }, "revoked");
    await revoke(secure, "revoked");
    expect(await messageFor(null)).toMatch(/; send the header Authorization: .*$/);
    expect(await messageFor(revoked)).toMatch(/; get a new (one|token)$/);
  });
});

describe.each(CLIENT_ERRORS)("the client recognizes %s", (subcode, method, path) => {
  const errorOf = (response: Response) =>
    new Transport({ url: node.pico }, picoError).errorOf(response, { method, path, isRepeatable: true });
  const recognized = (error: unknown) => CLIENT_ERRORS.map(([each]) => each).filter((each) => hasSubcode(error, each));

  test("by its subcode, whatever the message says", async () => {
    const response = await send(null, node.pico + path, { method });
    const reworded = Response.json({ ...(await response.json()), message: "reworded" }, response);
    expect(recognized(await errorOf(reworded))).toEqual([subcode]);
  });

  test("by its message, if the server sends no subcode", async () => {
    const response = await send(null, node.pico + path, { method });
    const released = new Response(await response.text(), response);
    released.headers.delete("pico-subcode");
    expect(recognized(await errorOf(released))).toEqual([subcode]);
  });
});

test("signing a token says to upgrade a server that lacks the route", async () => {
  const firstRelease = async () =>
    Response.json({ error: "bad_request", message: "names below /_sys belong to the server" }, { status: 400 });
  const client = new PicoClient({ url: node.pico, seams: { fetch: firstRelease } });
  await expect(client.sign({ streams: ["/a"] })).rejects.toMatchObject({ code: "unsupported" });
});
