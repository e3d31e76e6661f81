/** A provider's users on several nodes, on other protocols, and in a node's process. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { join } from "node:path";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { scopeOfRole } from "../../../../src/domain/auth/roles.ts";
import { AUDIENCES } from "../../../../src/domain/auth/scope.ts";
import { utf8Encoder } from "../../../../src/lib/bytes.ts";
import { startKafkaNode } from "../../../api/kafka/support/nodes.ts";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { noted } from "../../../support/noted-log.ts";
import { TestProvider } from "../../../support/oidc-provider.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { appendPayload, issue, ok, ROOT, send, settingsIn, statusOf } from "../secure-cluster.ts";
import { authWith, OWN_STREAMS, refusalOf, subjectsOf } from "./support.ts";

const REPOSITORY = join(import.meta.dir, "../../../..");
const APPEND = { method: "POST", body: "hello" };
const PROCESS_MS = 180_000;

const folder = await makeTemporaryFolder();
const { log, lines } = noted();
let provider: TestProvider;
let redirecting: MemoryNode;
let forwarding: MemoryNode;
beforeAll(async () => {
  provider = await TestProvider.start();
  // With no slots anywhere, the balancer leaves each stream on the node that created it.
  const shared = { auth: authWith(provider), slots: 0 };
  redirecting = await MemoryNode.start({ ...settingsIn(folder.path, 1), ...shared }, log);
  forwarding = await MemoryNode.start({ ...settingsIn(folder.path, 2), ...shared, routing: "proxy" }, log);
  await issue(redirecting, { ...OWN_STREAMS, autoPrefixStreams: true }, "oidc");
});
afterAll(async () => {
  await Promise.all([redirecting[Symbol.asyncDispose](), forwarding[Symbol.asyncDispose](), provider.stop()]);
  await folder[Symbol.asyncDispose]();
});

test("a redirect's URL lacks the provider's token, and repeats only that request, as that user", async () => {
  const token = await provider.accessToken("auth0|ann");
  await ok(token, `${forwarding.pico}/redirected`, { method: "PUT" });
  const response = await send(token, `${redirecting.pico}/redirected`, { ...APPEND, redirect: "manual" });
  const location = response.headers.get("location") ?? "";
  expect(location).toStartWith(forwarding.pico);
  expect(location).not.toContain(token.slice(token.lastIndexOf(".")));
  await ok(null, location, APPEND);
  expect(await subjectsOf(`${forwarding.pico}/users/auth0%7Cann/redirected`)).toEqual(["auth0|ann"]);
  expect(await statusOf(null, location, { method: "DELETE" })).toBe(401);
  expect(await statusOf(null, location.replace("redirected", "other"), APPEND)).toBe(401);
});

test("a user with a role learns who they are, and downloads a payload in the dashboard without signing", async () => {
  const viewer = { ...scopeOfRole("viewer", { isNarrowed: true }), streams: [{ prefix: "/files/" }], audiences: AUDIENCES };
  await issue(forwarding, viewer, "oidc/support");
  await ok(ROOT, `${forwarding.pico}/files/a`, { method: "PUT" });
  const payload = await appendPayload(forwarding, ROOT, "/files/a", "a payload");
  const token = await provider.accessToken("dana", { claims: { groups: ["support"] } });
  const { id, subject, refusals } = await ok(token, `${forwarding.admin}/admin/identity?refusals=true`);
  expect([id, subject]).toEqual(["oidc/support", "dana"]);
  expect(["GET /pico/_sys/queues" in refusals, "DELETE /pico/{name}" in refusals]).toEqual([false, true]);
  const { url } = await ok(token, `${forwarding.admin}/pico/_sys/download-link`, { method: "POST", body: { payload } });
  expect(url).not.toContain(token.slice(token.lastIndexOf(".")));
  expect(await ok(null, `${forwarding.admin}/pico${url}`)).toBe("a payload");
});

test("a forwarded request keeps its user", async () => {
  const token = await provider.accessToken("bob");
  await ok(token, `${redirecting.pico}/forwarded`, { method: "PUT" });
  await ok(token, `${forwarding.pico}/forwarded`, { ...APPEND, redirect: "manual" });
  expect(await subjectsOf(`${redirecting.pico}/users/bob/forwarded`)).toEqual(["bob"]);
});

test("an audit line names the user and the token that gave the right", async () => {
  const token = await provider.accessToken("carol");
  for (const method of ["PUT", "DELETE"]) await ok(token, `${redirecting.pico}/audited`, { method });
  const findLine = () => lines.find(({ fields }) => fields.name === "/users/carol/audited" && fields.act === "delete");
  await eventually(() => findLine() !== undefined);
  expect(findLine()?.fields).toMatchObject({ token: "oidc", subject: "carol" });
});

test("an act has its user's name after a redirect and after forwarding, also with a token of 60 KB", async () => {
  const user = 'a "name"\nact=delete';
  const token = await provider.accessToken("q7Zr", { claims: { name: user, groups: ["r".repeat(45_000)] } });
  for (const [owner, other, name] of [
    [forwarding, redirecting, "by-redirect"],
    [redirecting, forwarding, "by-proxy"],
  ] as const) {
    await ok(token, `${owner.pico}/${name}`, { method: "PUT" });
    await ok(token, `${other.pico}/${name}`, { method: "DELETE" });
    const findLine = () => lines.find(({ fields }) => fields.name === `/users/q7Zr/${name}` && fields.act === "delete");
    await eventually(() => findLine() !== undefined);
    expect(findLine()?.fields).toMatchObject({ subject: "q7Zr", user });
    const { acts } = await ok(ROOT, `${other.admin}/admin/audit`);
    expect(acts).toContainEqual(expect.objectContaining({ name: `/users/q7Zr/${name}`, user }));
  }
});

test("Kafka and SQS say that they take no provider's token, even if the node knows it", async () => {
  await using node = await startKafkaNode({ auth: authWith(provider), sqs: { listen: { host: "127.0.0.1", port: 0 } } });
  await issue(node.http, { ...OWN_STREAMS, audiences: ["pico", "kafka"] }, "oidc");
  const known = await provider.accessToken("ann");
  await ok(known, `${node.http.pico}/users/ann/a`, { method: "PUT" });
  for (const token of [known, await provider.accessToken("bob")]) {
    const client = await node.connect();
    await client.request("SaslHandshake", 1, { mechanism: "PLAIN" });
    expect(await client.request("SaslAuthenticate", 2, { authBytes: utf8Encoder.encode(`\0oidc\0${token}`) })).toMatchObject({
      errorCode: ERROR_CODES.SASL_AUTHENTICATION_FAILED,
      errorMessage: expect.stringContaining("Kafka takes no tokens of an OpenID Connect provider"),
    });
  }
  const headers = { "content-type": "application/x-amz-json-1.0", "x-amz-target": "AmazonSQS.ListQueues" };
  expect(await refusalOf(known, `${node.http.sqs}/`, { method: "POST", headers, body: "{}" })).toMatch(/^4\d\d .*take no bearer token/);
});

test("a node starts and serves stored tokens while its provider is down, and responds 503 to users", async () => {
  await using stopped = await TestProvider.start();
  await stopped.stop();
  await using node = await MemoryNode.start({ auth: authWith(stopped) });
  await issue(node, OWN_STREAMS, "oidc");
  await ok(ROOT, `${node.pico}/users/ann/a`, { method: "PUT" });
  const response = await send(await stopped.accessToken("ann"), `${node.pico}/users/ann/a`);
  expect(response.status).toBe(503);
  expect(Number(response.headers.get("retry-after"))).toBeWithin(1, 31);
});

/** Returns the files for a provider that a new process has loaded once its node has refused a provider's token. */
async function filesLoadedWith(oidc: object | undefined): Promise<string[]> {
  const code = `
    await import("./src/cli/server/serve-command.ts");
    const { MemoryNode } = await import("./test/support/memory-node.ts");
    const node = await MemoryNode.start({ auth: { isRequired: true, bootstrapToken: null, oidc: ${JSON.stringify(oidc)} } });
    const { status } = await fetch(node.pico, { headers: { authorization: "Bearer ${await provider.accessToken("ann")}" } });
    console.log(Object.keys(require.cache).join("\\n"));
    process.exit(status === 401 ? 0 : 1);`;
  const child = Bun.spawn([process.execPath, "--eval", code], { cwd: REPOSITORY, stdio: ["ignore", "pipe", "inherit"] });
  const loaded = (await child.stdout.text()).split("\n").map((path) => path.slice(REPOSITORY.length));
  expect(await child.exited).toBe(0);
  return loaded.filter((path) => /^\/src\/.*\/(oidc\/|oidc\.ts|provider-connection\.ts|request-header-limit\.ts)/.test(path));
}

test(
  "only a node with a provider loads the code for one",
  async () => {
    expect(await filesLoadedWith(undefined)).toEqual([]);
    expect(await filesLoadedWith(authWith(provider).oidc)).toContain("/src/services/auth/oidc/oidc-users.ts");
  },
  PROCESS_MS,
);
