/** `pico doctor --user-token`, beside a running node. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { freePort } from "../../../scripts/free-port.ts";
import { OWN_STREAMS } from "../../services/auth/oidc/support.ts";
import { ALL, ok, ROOT } from "../../services/auth/secure-cluster.ts";
import { ChildServer } from "../../support/child-server.ts";
import { type CommandEnd, runCommand } from "../../support/command.ts";
import { TestProvider } from "../../support/oidc-provider.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";

const folder = await makeTemporaryFolder();
let provider: TestProvider;
let server: ChildServer;
let picoUrl: string;
let flags: string[];

beforeAll(async () => {
  provider = await TestProvider.start();
  provider.accessTokenSeconds = 86_400;
  flags = ["--data-dir", folder.path, "--auth", "required", ...provider.flags, "--oidc-client-id", provider.clientId];
  const admin = `127.0.0.1:${await freePort()}`;
  const listeners = ["--listen", "127.0.0.1:0", "--ds-listen", "127.0.0.1:0", "--admin-listen", admin];
  server = new ChildServer([...CURRENT_PROGRAM, "serve", ...flags, ...listeners, "--auth-bootstrap-token", ROOT]);
  ({ picoUrl } = await server.addresses("durable streams"));
  const support = { streams: [{ prefix: "/orders/" }], groups: { stream: ALL }, audiences: ["pico", "admin"] };
  for (const [id, scope] of Object.entries({ oidc: OWN_STREAMS, "oidc/support": support })) {
    await ok(ROOT, `http://${admin}/admin/tokens`, { method: "POST", body: { id, scope } });
  }
});
afterAll(async () => {
  await Promise.all([server.stop(), provider.stop()]);
  await folder[Symbol.asyncDispose]();
});

async function check(token: string, nodeFlags = flags): Promise<CommandEnd> {
  const end = await runCommand(["doctor", ...nodeFlags, "--user-token", "-"], `Bearer ${token}\n`);
  expect(end.output + end.errors).not.toContain(token.slice(-40));
  return end;
}

test("an accepted token is shown with its user, role and scope", async () => {
  const token = await provider.sign({ sub: "q7Zr", email: "user@example.com", groups: ["sales", "support"] });
  const { exitCode, output, errors } = await runCommand(["doctor", ...flags, "--user-token", token]);
  expect([exitCode, errors]).toEqual([0, "the token is accepted\n"]);
  expect(output).toContain('the subject "q7Zr", with the name "user@example.com", and the roles ["sales","support"]');
  expect(output).toMatch(/^ok +user's rights +the token "oidc\/support" applies$/m);
  expect(output).toMatch(/^ok +user's scope +streams=\/orders\/\* ops=.*append.* audiences=pico,admin /m);
});

test("a user without a role is told why, and that the dashboard refuses them", async () => {
  const { exitCode, output } = await check(await provider.sign({ sub: "q7Zr", name: "a\u001b[2J\u202eb" }));
  expect(exitCode).toBe(0);
  expect(output).toContain(String.raw`the name "a\u001b[2J\u202eb"`);
  expect(output).toContain('the token "oidc" applies, because the access token lacks the claim groups');
  expect(output).toContain("streams=/users/q7Zr/* ");
  expect(output).toMatch(/^warn .*the dashboard refuses this user/m);
});

test("a refusal has the words of the node", async () => {
  const [header, claims] = (await provider.sign({ sub: "a" })).split(".");
  const otherSignature = (await provider.sign({ sub: "b" })).split(".")[2];
  for (const token of [
    await provider.sign({ aud: undefined }),
    await provider.sign({ sub: "a/b" }),
    `${header}.${claims}.${otherSignature}`,
  ]) {
    const response = await fetch(`${picoUrl}/_sys/identity`, { headers: { authorization: `Bearer ${token}` } });
    const { exitCode, output, errors } = await check(token);
    expect([response.status, exitCode, errors]).toEqual([401, 1, "1 failure: the token is refused\n"]);
    expect(output).toContain((await response.json()).message);
  }
});

test("an expired token is refused, and still shows the rights that it had", async () => {
  const { exitCode, output } = await check(await provider.sign({ groups: ["support"], iat: 1000, exp: 2000 }));
  expect(exitCode).toBe(1);
  expect(output).toMatch(/^fail .*expired at 1970-01-01T00:33:20/m);
  expect(output).toContain('the token "oidc/support" applies');
});

test("a token that no listener would take gets its size, also from a client command", async () => {
  const token = await provider.sign({ groups: ["r".repeat(70_000)] });
  expect((await check(token)).output).toContain(`the token has ${token.length} bytes, and the limit is 65536`);
  const { errors } = await runCommand(["ls", "--endpoint", picoUrl], "", { PICO_TOKEN: token });
  expect(errors).toContain("headers are too large");
});

test("a client command sends a token of 60 KB, and shows its user", async () => {
  const token = await provider.sign({ email: "user@example.com", groups: ["r".repeat(45_000), "support"] });
  const { exitCode, errors } = await runCommand(["auth", "status", "--endpoint", picoUrl], "", { PICO_TOKEN: token });
  expect(errors).toContain('id=oidc/support subject=user user="user@example.com" ');
  expect(exitCode).toBe(0);
});

test("without the node's database, the rights are reported as not checked", async () => {
  const { exitCode, errors } = await check(await provider.sign({}), ["--data-dir", `${folder.path}/other`, ...flags.slice(2)]);
  expect([exitCode, errors]).toEqual([0, "the token is accepted as far as checked, 1 warning; not checked: the user's rights\n"]);
});

test("a stored token, and a node without a provider, get a remedy", async () => {
  expect((await check(ROOT)).errors).toContain("got a stored token");
  expect((await check(await provider.sign({}), [])).errors).toContain("--user-token needs --oidc-issuer");
});

test("a token that pico has signed gets a remedy, instead of advice about the provider", async () => {
  const signed = await runCommand(["auth", "sign", "--stream", "/orders/1", "--endpoint", picoUrl], "", { PICO_TOKEN: ROOT });
  expect((await check(signed.output.trim())).errors).toContain("got a signed token");
  expect((await check("an.opaque.token-of-a-provider")).output).toContain("must be a signed JWT");
});

test("a token whose provider cannot be reached is reported as not checked", async () => {
  const issuer = `http://127.0.0.1:${await freePort()}`;
  const otherFlags = flags.map((flag) => (flag === provider.issuer ? issuer : flag));
  const { errors } = await check(await provider.sign({ iss: issuer }), otherFlags);
  expect(errors).toContain("not checked: the token's signature");
});
