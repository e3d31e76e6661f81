import { expect, test } from "bun:test";
import { type Environment, FlagValues } from "../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../src/cli/server/serve-settings.ts";
import { adminUrlsOf, authWarning, type Settings, schemeOf, unreachableAddressWarning } from "../../../src/node/config/settings.ts";

const TLS = { "--tls-cert": "tls.crt", "--tls-key": "/keys/tls.key" };
const REMOTE = { "--auth": "required", "--listen": "0.0.0.0:4437", "--meta-url": "postgres://u@h/d" };

function read(flags: Record<string, string>, environment: Environment = {}): Settings {
  const given = new Map(Object.entries(flags).map(([flag, value]) => [flag, [value]]));
  const interfaces = { eth0: [{ address: "10.0.0.7", family: "IPv4", internal: false }] } as const;
  return readServeSettings(new FlagValues(given, environment), "/home/me", { readInterfaces: () => interfaces });
}

test("the files come from flags or variables, and --tls-ca alone leaves the listeners plain", () => {
  expect(read({}).tls).toBeUndefined();
  expect(read(TLS, { PICO_TLS_CA: "ca.crt" }).tls).toEqual({
    certificate: { cert: { path: "/home/me/tls.crt", origin: "--tls-cert" }, key: { path: "/keys/tls.key", origin: "--tls-key" } },
    ca: { path: "/home/me/ca.crt", origin: "PICO_TLS_CA" },
  });
  expect([schemeOf(read(TLS)), schemeOf(read({ "--tls-ca": "ca.crt" }))]).toEqual(["https", "http"]);
});

test("the certificate and the key need each other", () => {
  expect(() => read({ "--tls-cert": "a" })).toThrow("--tls-cert needs --tls-key too");
  expect(() => read({}, { PICO_TLS_KEY: "a" })).toThrow("PICO_TLS_KEY needs --tls-cert too");
});

test("a key given in place of its path is not printed", () => {
  const key = "-----BEGIN PRIVATE KEY-----\nsecret\n-----END PRIVATE KEY-----";
  for (const text of [key, btoa(key)]) {
    expect(() => read({ "--tls-cert": "a" }, { PICO_TLS_KEY: text })).toThrow(
      /^PICO_TLS_KEY takes the path of a PEM file, not its content$/,
    );
  }
});

test("with TLS, default URLs use https and tokens cause no warning", () => {
  const settings = read({ ...TLS, ...REMOTE });
  expect(adminUrlsOf(settings)).toEqual(["https://127.0.0.1:9090"]);
  expect(unreachableAddressWarning(settings)).toContain("https://0.0.0.0:4437 (--http-address)");
  expect(authWarning(settings)).toBeNull();
  expect(read({ ...TLS, ...REMOTE, "--node-id": "auto", "--storage": "s3://bucket" }).pico?.advertisedUrl).toBe("https://10.0.0.7:4437");
});
