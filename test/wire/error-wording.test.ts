/** The parts of an error by which programs decide what to do: its subcode, and for a rejected token its wording. */
import { afterAll, describe, expect, test } from "bun:test";
import { hasSubcode } from "../../src/client/core/errors/subcodes.ts";
import { Transport } from "../../src/client/http/transport.ts";
import { picoError } from "../../src/client/pico/errors.ts";
import { AUTH, issue, ok, READ_WRITE, revoke, send } from "../services/auth/secure-cluster.ts";
import { MemoryNode } from "../support/memory-node.ts";

const node = await MemoryNode.start();
afterAll(() => node[Symbol.asyncDispose]());

await ok(null, `${node.pico}/framed`, { method: "PUT" });
await ok(null, `${node.pico}/_streams/framed`, { method: "PATCH", body: { valueFormat: "registry" } });
await ok(null, `${node.pico}/framed`, { method: "POST", body: "\0\0\0\0\x01a" });

const CLIENT_ERRORS = [
  ["reserved_path", "POST", "/_sys/a-later-route"],
  ["auth_off", "POST", "/_sys/sign"],
  ["no_stream", "GET", "/missing"],
  ["no_queue", "GET", "/_sys/queues/missing"],
] as const;

const DASHBOARD_ERROR = ["schema_registry", "GET", "/framed?seq=0&decode=text"] as const;

describe("the server's errors", () => {
  test.each([...CLIENT_ERRORS, DASHBOARD_ERROR])("have the subcode %s", async (subcode, method, path) => {
    const response = await send(null, node.pico + path, { method });
    expect(response.headers.get("pico-subcode")).toBe(subcode);
  });

  test("for a rejected token end with the advice that the command line replaces", async () => {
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
});
