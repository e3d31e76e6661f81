/** Tests TLS on real processes: two nodes that share a SQLite file and a store. */
import { afterAll, expect, test } from "bun:test";
import { mkdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type IssuedCertificate, pairOf, servedFingerprint, TestAuthority } from "../../support/certificates.ts";
import { EventReader } from "../../support/event-stream.ts";
import { eventually } from "../../support/eventually.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { TestNode } from "./test-node.ts";

const TIMEOUT_MS = 120_000;
const TEXT = { "content-type": "text/plain" };
const authority = new TestAuthority();
afterAll(() => authority[Symbol.dispose]());

function send(url: string, init: RequestInit = {}): Promise<Response> {
  return fetch(url, { headers: TEXT, redirect: "manual", tls: { ca: authority.root }, ...init });
}

/** Starts a node and returns the URLs that it prints. Only node 1 has slots, so no stream moves to another. */
async function startMember(node: TestNode, shared: string, nodeId: number, flags: readonly string[]) {
  writeFileSync(node.logPath, "");
  const locations = ["--meta-url", `sqlite:${join(shared, "meta.db")}`, "--storage", `-2@file://${join(shared, "objects")}`];
  const own = ["--wal", `-3@file://${join(node.folder, "wal")}`, "--node-id", String(nodeId), "--slots", nodeId === 1 ? "1" : "0"];
  const child = node.spawn(...locations, ...own, ...flags);
  await eventually("the node prints its addresses", async () => child.hasExited || /^admin on /m.test(logOf(node)));
  const [pico, durableStreams, admin] = [...logOf(node).matchAll(/^(?:serving|durable streams|admin) on (\S+)/gm)].map(([, url]) => url);
  if (pico === undefined || durableStreams === undefined || admin === undefined) throw new Error(child.logTail());
  return { pico, durableStreams, admin };
}

function logOf(node: TestNode): string {
  return readFileSync(node.logPath, "utf8");
}

/** Replaces the files as Kubernetes does in a mounted secret: `..data` is a link to a directory, and is swapped by a rename. */
function mountSecret(directory: string, { cert, key }: IssuedCertificate): readonly string[] {
  const version = `..${crypto.randomUUID()}`;
  mkdirSync(join(directory, version));
  writeFileSync(join(directory, version, "tls.crt"), cert);
  writeFileSync(join(directory, version, "tls.key"), key);
  symlinkSync(version, join(directory, "..data_tmp"));
  renameSync(join(directory, "..data_tmp"), join(directory, "..data"));
  return ["--tls-cert", join(directory, "..data/tls.crt"), "--tls-key", join(directory, "..data/tls.key")];
}

test(
  "a cluster moves to TLS one node at a time, and redirects and forwards with verification",
  async () => {
    await using shared = await makeTemporaryFolder();
    await using first = await TestNode.create();
    await using second = await TestNode.create();
    const { flags, certPath, keyPath } = authority.issue();
    const owner = await startMember(first, shared.path, 1, flags);
    expect(logOf(first)).toContain(`serving on https://127.0.0.1:${first.ports.pico} (advertised https://127.0.0.1:${first.ports.pico})`);
    const created = await send(`${owner.durableStreams}/s`, { method: "PUT" });
    expect([created.status, created.headers.get("location")]).toEqual([201, `${owner.durableStreams}/s`]);

    // A plain node forwards to a TLS node once it trusts the authority.
    const roots = join(shared.path, "roots.pem");
    writeFileSync(roots, authority.issue().cert.split(/(?=-----BEGIN)/)[0] ?? "");
    const plain = await startMember(second, shared.path, 2, ["--routing", "proxy", "--tls-ca", roots]);
    expect(plain.pico).toStartWith("http://");
    const refused = await send(`${plain.pico}/s`, { method: "POST", body: "lost" });
    expect([refused.status, await refused.text()]).toEqual([503, expect.stringMatching(/certificate is not trusted.*--tls-ca/)]);
    writeFileSync(roots, authority.root);
    second.process.signal("SIGHUP");
    await eventually("the append is forwarded", async () => (await send(`${plain.pico}/s`, { method: "POST", body: "one" })).ok);
    expect(await second.process.stop()).toBe(0);

    // NODE_EXTRA_CA_CERTS counts besides --tls-ca, which names an unrelated root here.
    using unrelated = new TestAuthority();
    await using third = await TestNode.create(undefined, { NODE_EXTRA_CA_CERTS: authority.rootPath });
    const other = await startMember(third, shared.path, 3, ["--tls-cert", certPath, "--tls-key", keyPath, "--tls-ca", unrelated.rootPath]);
    const redirected = await send(`${other.pico}/s`);
    expect([redirected.status, redirected.headers.get("location")]).toEqual([307, `${owner.pico}/s`]);
    const forwarded = await send(`${other.admin}/pico/s?format=raw`, { headers: { origin: other.admin } });
    expect([forwarded.status, await forwarded.text()]).toEqual([200, "one"]);
    const { nodes } = (await (await send(`${other.admin}/admin/nodes`)).json()) as { nodes: { advertisedAddress: string }[] };
    expect(nodes.map(({ advertisedAddress }) => advertisedAddress)).toEqual(expect.arrayContaining([owner.pico, other.pico]));

    for (const version of ["2", "1.1"]) {
      const options = ["-sSL", `--http${version}`, "--noproxy", "*", "--cacert", authority.rootPath, "-w", " %{http_version}"];
      expect(await Bun.$`curl ${options} ${`${other.pico}/s?format=raw`}`.text()).toBe(`one ${version}`);
    }
  },
  TIMEOUT_MS,
);

test(
  "renewals under load lose no acknowledged append and keep a live read open, and a graceful stop ends it",
  async () => {
    await using shared = await makeTemporaryFolder();
    await using first = await TestNode.create();
    await using second = await TestNode.create();
    const [initial, renewed, last] = [authority.issue(), authority.issue({ days: 200 }), authority.issue({ days: 300 })];
    const flags = [...mountSecret(shared.path, initial), "--tls-ca", authority.rootPath, "--sse-max-duration-sec", "600"];
    const owner = await startMember(first, shared.path, 1, flags);
    await send(`${owner.pico}/s`, { method: "PUT" });
    await send(`${owner.pico}/live`, { method: "PUT" });
    const edge = await startMember(second, shared.path, 2, [...flags, "--routing", "proxy"]);
    const readers = await Promise.all(
      [owner, edge].map(({ durableStreams }) => EventReader.open(`${durableStreams}/live?offset=-1&live=sse`, {}, { ca: authority.root })),
    );
    for (const reader of readers) await reader.nextPage();

    let isRunning = true;
    const statuses: (number | string)[] = [];
    const writers = [owner, owner, edge, edge].map(async ({ pico }) => {
      const append = () => send(`${pico}/s`, { method: "POST", body: "x" });
      while (isRunning) statuses.push(await append().then(async (response) => (response.ok ? 200 : await response.text()), String));
    });
    const expectServed = async (certificate: IssuedCertificate): Promise<void> => {
      const { leaf, expiresAtMs } = pairOf(certificate);
      for (const url of [...Object.values(owner), ...Object.values(edge)]) {
        const served = () => servedFingerprint(url, authority.root).catch(String);
        await eventually(`${url} serves the certificate`, async () => (await served()) === leaf.fingerprint256);
      }
      const metrics = await (await send(`${owner.admin}/metrics`)).text();
      expect(metrics).toContain(`\npico_tls_certificate_expiry_timestamp_seconds ${expiresAtMs / 1000}\n`);
      const target = statuses.length + 20;
      await eventually("appends continue", async () => statuses.length > target);
    };

    await expectServed(initial);
    mountSecret(shared.path, renewed);
    await expectServed(renewed);
    mountSecret(shared.path, { ...last, key: initial.key });
    first.process.signal("SIGHUP");
    await eventually("the bad pair is logged", async () => logOf(first).includes("cannot reload the TLS certificate"));
    await expectServed(renewed);
    mountSecret(shared.path, last);
    for (const node of [first, second]) node.process.signal("SIGHUP");
    await expectServed(last);
    isRunning = false;
    await Promise.all(writers);
    // A writer that a slow machine stalls for the whole pause can meet a closing connection, on each hop of each renewal.
    const failures = statuses.filter((status) => status !== 200);
    if (failures.length > 0) console.log(failures);
    expect(failures.length).toBeLessThanOrEqual(writers.length * 2 * 2);
    const tail = Number((await send(`${owner.pico}/s`, { method: "HEAD" })).headers.get("pico-next-seq"));
    expect(tail).toBeWithin(statuses.length - failures.length, statuses.length + 1);

    await send(`${edge.pico}/live`, { method: "POST", body: "still open" });
    for (const reader of readers) expect((await reader.nextPage())?.data).toBe("still open");
    expect([await second.process.stop(), await first.process.stop()]).toEqual([0, 0]);
    // A connection that was cut instead of ended would reject.
    for (const reader of readers) while ((await reader.nextPage()) !== null);
  },
  TIMEOUT_MS,
);

test("unusable files stop the startup with one line", async () => {
  await using node = await TestNode.create();
  const { certPath, keyPath } = authority.issue();
  const swapped = await node.failToStart({ flags: ["--tls-cert", keyPath, "--tls-key", certPath] });
  expect(swapped.errors).toMatch(/^pico: --tls-cert ".*" contains a private key but no certificate.*\n$/);
  const missing = await node.failToStart({ flags: ["--tls-cert", certPath, "--tls-key", `${keyPath}.old`] });
  expect([missing.exitCode, missing.errors]).toEqual([1, `pico: --tls-key "${keyPath}.old" does not exist; check the path\n`]);
}, 180_000);
