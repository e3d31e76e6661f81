/** Tests how TLS sources follow their files, which are kept in memory here. */
import { afterAll, expect, test } from "bun:test";
import { invalidFile, type NamedFile } from "../../../src/io/storage/file/named-file.ts";
import { openTlsSources } from "../../../src/io/tls/sources.ts";
import { FILE_POLL_MS } from "../../../src/io/tls/watched-files.ts";
import { TestAuthority } from "../../support/certificates.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { noted } from "../../support/noted-log.ts";

const DAY_MS = 24 * 3600_000;
const authority = new TestAuthority();
afterAll(() => authority[Symbol.dispose]());
const [first, second, shortLived] = [authority.issue(), authority.issue(), authority.issue({ days: 1 })];

const SETTINGS = {
  certificate: { cert: { path: "cert", origin: "--tls-cert" }, key: { path: "key", origin: "--tls-key" } },
  ca: { path: "ca", origin: "--tls-ca" },
};

async function open(clockOffsetMs = 0) {
  const files: Record<string, string | undefined> = { cert: first.cert, key: first.key, ca: authority.root };
  const load = async (file: NamedFile): Promise<Uint8Array> => {
    const text = files[file.path];
    if (text === undefined) throw invalidFile(file, "does not exist");
    return Buffer.from(text);
  };
  const clock = new ManualClock(Date.now() + clockOffsetMs);
  const { log, lines } = noted();
  const stopping = new AbortController();
  const sources = await openTlsSources(SETTINGS, { clock, log, stopping: stopping.signal, load });
  const changes: string[] = [];
  sources.certificate?.subscribe(({ cert }) => changes.push(cert));
  return {
    ...{ files, clock, stopping, sources, changes },
    write: ({ cert, key }: { cert: string; key: string }) => Object.assign(files, { cert, key }),
    poll: (count: number) => clock.advance(count * FILE_POLL_MS),
    warnings: () => lines.filter(({ text }) => text.startsWith("warn")).map(({ fields }) => String(fields.reason)),
  };
}

test("files that are written one after the other are taken together, without a warning", async () => {
  const { files, poll, changes, warnings, sources } = await open();
  await poll(5);
  files.key = second.key;
  await poll(1);
  files.cert = second.cert;
  await poll(5);
  expect(changes).toEqual([second.cert]);
  expect(sources.certificate?.current.cert).toBe(second.cert);
  expect(warnings()).toEqual([]);
});

test("a bad pair is logged once and the old one stays, until the files are right", async () => {
  const { files, poll, changes, warnings, sources, write } = await open();
  files.cert = second.cert;
  await poll(10);
  files.key = undefined;
  await poll(10);
  expect(warnings()).toEqual([expect.stringContaining("is not the key of"), expect.stringContaining("does not exist")]);
  expect(sources.certificate?.current.cert).toBe(first.cert);
  write(second);
  await poll(2);
  expect(changes).toEqual([second.cert]);
});

test("a reload takes the files at once, repeats a warning, and ignores unchanged files", async () => {
  const { files, changes, warnings, sources, write } = await open();
  await sources.reload();
  write(second);
  await sources.reload();
  expect(changes).toEqual([second.cert]);
  files.key = first.key;
  await Promise.all([sources.reload(), sources.reload()]);
  expect(warnings()).toHaveLength(2);
});

test("an expired certificate is a warning at startup, and does not replace another", async () => {
  expect((await open(100 * DAY_MS)).warnings()).toEqual([expect.stringContaining("expired at")]);
  const { write, poll, changes, warnings } = await open(2 * DAY_MS);
  write(shortLived);
  await poll(5);
  expect([changes, warnings()]).toEqual([[], [expect.stringContaining("expired at")]]);
});

test("a certificate that is not valid yet is taken once it is", async () => {
  const { write, poll, changes, clock } = await open(-DAY_MS);
  write(second);
  await poll(5);
  expect(changes).toEqual([]);
  clock.stepWall(DAY_MS);
  await poll(1);
  expect(changes).toEqual([second.cert]);
});

test("a new certificate also replaces the trust, so that connections to other nodes are opened anew", async () => {
  const { sources, write } = await open();
  const before = sources.trust.current;
  write(second);
  await sources.reload();
  expect([sources.trust.current === before, sources.trust.current.secureContext === before.secureContext]).toEqual([false, true]);
});

test("the trusted roots follow their file, and a stop ends all polling", async () => {
  const { files, poll, sources, stopping, clock } = await open();
  const before = sources.trust.current.secureContext;
  files.ca = authority.root + second.cert;
  await poll(2);
  expect(sources.trust.current.secureContext === before).toBeFalse();
  stopping.abort();
  await poll(0);
  expect(clock.timerCount).toBe(0);
});
