import { afterAll, expect, test } from "bun:test";
import { FlagValues } from "../../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../../src/cli/server/serve-settings.ts";
import type { Settings } from "../../../../src/node/config/settings.ts";
import { checkPorts } from "../../../../src/node/ops/doctor/ports.ts";
import { checkTls } from "../../../../src/node/ops/doctor/tls.ts";
import { TestAuthority } from "../../../support/certificates.ts";
import { MemoryNode } from "../../../support/memory-node.ts";

const DAY_MS = 24 * 3600_000;
const authority = new TestAuthority();
afterAll(() => authority[Symbol.dispose]());
const { certPath, keyPath } = authority.issue();
const TLS = { "--tls-cert": certPath, "--tls-key": keyPath };

function settingsOf(flags: Record<string, string>): Settings {
  return readServeSettings(new FlagValues(new Map(Object.entries(flags).map(([flag, value]) => [flag, [value]])), {}), "/");
}

function check(flags: Record<string, string>, afterDays = 0): string {
  const findings = checkTls(settingsOf(flags), Date.now() + afterDays * DAY_MS);
  return findings.map(({ level, what, detail }) => `${level} ${what}: ${detail}`).join("\n");
}

test("a good pair shows its names and its expiry", () => {
  expect(check({})).toBe("");
  expect(check({ ...TLS, "--tls-ca": authority.rootPath })).toMatch(
    /^ok TLS certificate: matches its key, is for DNS:localhost.* expires at 2\S+\nok TLS roots: .* has 1 valid certificate$/,
  );
});

test("a certificate that expires soon or has expired is a warning, but a fresh short-lived one is not", () => {
  expect(check(TLS, 80)).toMatch(/^warn .*renew it soon$/);
  expect(check(TLS, 91)).toMatch(/^warn .*expired at/);
  const shortLived = authority.issue({ days: 1 });
  expect(check({ "--tls-cert": shortLived.certPath, "--tls-key": shortLived.keyPath })).toStartWith("ok");
});

test("unusable files fail", () => {
  expect(check({ ...TLS, "--tls-key": authority.issue().keyPath })).toMatch(/^fail TLS certificate: .*is not the key of/);
  expect(check({ "--tls-ca": keyPath })).toMatch(/^fail TLS roots: .*no certificate/);
});

test("an advertised URL that does not fit the certificate is a warning", () => {
  expect(check({ ...TLS, "--http-address": "http://localhost:4437" })).toMatch(/\nwarn .*--http-address .*change it to https$/);
  const cluster = { ...TLS, "--meta-url": "postgres://u@h/d" };
  expect(check(cluster)).not.toContain("warn");
  expect(check({ ...cluster, "--ds-http-address": "https://n1.example" })).toMatch(/\nwarn .*host n1\.example.*--ds-http-address$/);
});

test("a running node is recognized behind TLS", async () => {
  await using node = await MemoryNode.start({ tls: settingsOf(TLS).tls });
  const hostOf = (url: string): string => new URL(url).host;
  const listeners = { "--listen": hostOf(node.pico), "--ds-listen": hostOf(node.durableStreams), "--admin-listen": hostOf(node.admin) };
  const findings = await Array.fromAsync(checkPorts({ ...settingsOf({ ...TLS, ...listeners }), kafka: null }, true));
  expect(findings.map(({ detail }) => detail)).toEqual(
    Array(3).fill(expect.stringContaining("in use by a pico node, and a node is running")),
  );
});
