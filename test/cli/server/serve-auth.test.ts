import { afterAll, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Environment, FlagValues } from "../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../src/cli/server/serve-settings.ts";
import { formatToken, generateToken } from "../../../src/domain/auth/token-format.ts";
import { isPicoError } from "../../../src/lib/errors.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { authWarning, type Settings } from "../../../src/node/config/settings.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";

const TOKEN = generateToken("root", systemRandom);
const TEXT = formatToken(TOKEN);
const folder = await makeTemporaryFolder();
afterAll(() => folder[Symbol.asyncDispose]());

function read(flags: Record<string, string>, environment: Environment = {}): Settings {
  const given = new Map(Object.entries(flags).map(([flag, value]) => [flag, [value]]));
  return readServeSettings(new FlagValues(given, environment), folder.path);
}

function fileWith(content: string | Uint8Array): Record<string, string> {
  writeFileSync(join(folder.path, "token"), content);
  return { "--auth-bootstrap-token-file": "token" };
}

/** Returns the error message, after checking that the error does not contain the secret. */
function refusal(flags: Record<string, string>, environment: Environment = {}): string {
  try {
    read(flags, environment);
  } catch (error) {
    if (!isPicoError(error, "settings")) throw error;
    expect(Bun.inspect(error) + JSON.stringify(error.details)).not.toContain(TEXT.slice(-30, -5));
    return error.message;
  }
  throw new Error("the settings were accepted");
}

test("auth and the bootstrap token come from flags or variables", () => {
  const auth = { isRequired: true, bootstrapToken: TOKEN };
  expect(read({ "--auth": "required", "--auth-bootstrap-token": TEXT }).auth).toEqual(auth);
  expect(read({}, { PICO_AUTH: "required", PICO_AUTH_BOOTSTRAP_TOKEN: `${TEXT}\n` }).auth).toEqual(auth);
  expect(read({ "--auth": "off" }, { PICO_AUTH: "required" }).auth).toEqual({ isRequired: false, bootstrapToken: null });
});

test.each([
  ["a line feed", `${TEXT}\n`],
  ["a byte order mark and CRLF", `\ufeff${TEXT}\r\n\r\n`],
  ["UTF-16LE", Buffer.from(`\ufeff${TEXT}\r\n`, "utf16le")],
  ["UTF-16BE", Buffer.from(`\ufeff${TEXT}\r\n`, "utf16le").swap16()],
])("a token file may have %s", (_, content) => {
  expect(read(fileWith(content)).auth?.bootstrapToken).toEqual(TOKEN);
});

test("the token and its file exclude each other, but a flag overrides the other's variable", () => {
  expect(refusal({ "--auth-bootstrap-token": TEXT, ...fileWith(TEXT) })).toContain("cannot be combined");
  expect(refusal({}, { PICO_AUTH_BOOTSTRAP_TOKEN: TEXT, PICO_AUTH_BOOTSTRAP_TOKEN_FILE: "token" })).toContain("cannot be combined");
  expect(read(fileWith(TEXT), { PICO_AUTH_BOOTSTRAP_TOKEN: "stale" }).auth?.bootstrapToken).toEqual(TOKEN);
});

test("an error names the cause and never the token", () => {
  expect(refusal({ "--auth-bootstrap-token": TEXT.slice(0, -1) })).toStartWith("--auth-bootstrap-token is not a valid token");
  expect(refusal({ "--auth": TEXT })).toContain("not a token");
  expect(refusal({}, { PICO_AUTH_BOOTSTRAP_TOKEN_FILE: TEXT })).toStartWith("PICO_AUTH_BOOTSTRAP_TOKEN_FILE takes the path of a file");
  expect(refusal(fileWith(`TOKEN="${TEXT}"`))).toContain("other text besides the token");
  expect(refusal(fileWith("\n"))).toContain("is empty");
  expect(refusal({ "--auth-bootstrap-token-file": "missing" })).toContain(`"${folder.path}/missing" does not exist`);
  expect(refusal({ "--auth-bootstrap-token-file": "." })).toContain("is a directory");
});

test("tokens on a non-loopback listener without TLS cause a warning", () => {
  expect(authWarning(read({ "--auth": "required" }))).toBeNull();
  expect(authWarning(read({ "--listen": "0.0.0.0:1", "--insecure-allow-remote": "" }))).toBeNull();
  expect(authWarning(read({ "--auth": "required", "--admin-listen": "0.0.0.0:1" }))).toContain("0.0.0.0:1; set --tls-cert");
});

test("a bootstrap token without --auth required gets a warning", () => {
  expect(authWarning(read({ "--auth-bootstrap-token": `cm9vdA.${"A".repeat(43)}` }))).toContain("add --auth required");
});

const OIDC = { "--auth": "required", "--oidc-issuer": "https://login.example.com/", "--oidc-audience": "picomq" };

test("a provider's issuer is kept exactly, and may lack TLS on loopback", () => {
  expect(read(OIDC).auth?.oidc).toEqual({ issuer: "https://login.example.com/", audience: "picomq", rolesClaim: "groups", clientId: null });
  const environment = { PICO_OIDC_ROLES: "realm_access.roles", PICO_OIDC_CLIENT_ID: "dashboard" };
  for (const issuer of ["http://localhost:8080/realms/main", "http://127.0.0.1:1", "http://[::1]:1"]) {
    const { auth } = read({ ...OIDC, "--oidc-issuer": issuer }, environment);
    expect(auth?.oidc).toEqual({ issuer, audience: "picomq", rolesClaim: "realm_access.roles", clientId: "dashboard" });
  }
});

test.each([
  [{ ...OIDC, "--auth": "off" }, "--oidc-issuer needs --auth required"],
  [{ "--auth": "required", "--oidc-issuer": "https://login.example.com" }, "--oidc-issuer needs --oidc-audience"],
  [{ "--auth": "required", "--oidc-client-id": "dashboard" }, "--oidc-client-id needs --oidc-issuer"],
  [{ ...OIDC, "--oidc-resource": "https://pico.example.com" }, "--oidc-resource needs --oidc-client-id"],
  [{ ...OIDC, "--oidc-client-id": "dashboard", "--oidc-resource": "picomq" }, "is not a resource"],
  [{ ...OIDC, "--oidc-client-id": "dashboard", "--oidc-resource": "https://pico.example.com/#a" }, "is not a resource"],
  [{ ...OIDC, "--oidc-audience": "picomq " }, "has spaces around it"],
  [{ ...OIDC, "--oidc-issuer": "login.example.com" }, "is not an issuer"],
  [{ ...OIDC, "--oidc-issuer": "https://login.example.com/?realm=main" }, "is not an issuer"],
  [{ ...OIDC, "--oidc-issuer": "http://login.example.com" }, "is not encrypted"],
  [{ ...OIDC, "--oidc-issuer": "http://127.0.0.1.example.com" }, "is not encrypted"],
  [{ ...OIDC, "--oidc-issuer": "https://login.example.com/.well-known/openid-configuration" }, "is a discovery document"],
])("the flags %j are rejected", (flags, problem) => {
  expect(refusal(flags)).toContain(problem);
});
