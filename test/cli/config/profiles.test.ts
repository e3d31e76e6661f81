/** Tests `pico config`, `pico auth login` and `logout`, and which settings and token a command then uses. */
import { afterAll, expect, test } from "bun:test";
import { existsSync, lstatSync, readdirSync, readFileSync, statSync, symlinkSync } from "node:fs";
import { dirname } from "node:path";
import { isProfileTarget } from "../../../src/cli/connection/credential.ts";
import { EMPTY_PROFILE } from "../../../src/cli/profiles/config-file.ts";
import { formatToken, generateToken, parseToken } from "../../../src/domain/auth/token-format.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { cleanEnvironment } from "../../support/clean-environment.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";
import { User } from "./user.ts";

const TOKEN = formatToken(generateToken("svc/a", systemRandom));
const SECRET = TOKEN.slice(-43);

/** Rejects every request, with a message that shows the request's path and whose token it had. */
const server = Bun.serve({
  hostname: "127.0.0.1",
  port: 0,
  fetch({ url, headers }) {
    const token = headers.get("authorization")?.replace("Bearer ", "") ?? "nobody";
    return Response.json({ message: `<${new URL(url).pathname} ${token === TOKEN ? "stored" : token}>` }, { status: 401 });
  },
});
const URL_A = `http://127.0.0.1:${server.port}/a`;
const URL_B = `http://127.0.0.1:${server.port}/b`;
afterAll(() => server.stop(true));

const seen = ({ errors }: { errors: string }) => /<(.*)>/.exec(errors)?.[1] ?? errors;
const failure = (text: string, exitCode = 1) => ({ exitCode, errors: expect.stringContaining(text) });

test("profiles are created, changed, listed, selected and removed", async () => {
  using user = new User();
  expect(await user.run("config ls")).toMatchObject({ ...failure("no profiles", 0), output: "" });
  expect(await user.run("config get")).toMatchObject(failure("no default profile"));
  expect(await user.run("config set prod")).toMatchObject(failure("nothing to save"));
  await user.ok("--endpoint http://n2:4437 config set prod --http2");
  await user.ok("config set prod", { environment: { PICO_PROTOCOL: "ds", PICO_TOKEN: TOKEN } });
  await user.ok("config set __proto__ --no-http2");
  expect(await user.ok("config ls")).toBe("__proto__\t(empty)\nprod (default)\thttp://n2:4437 ds http2");
  expect(readFileSync(user.configPath, "utf8")).not.toContain(SECRET);
  await user.ok("config set prod --no-http2");
  expect(await user.ok("config get")).toBe("prod\thttp://n2:4437 ds");
  for (const line of [
    "config use x",
    "config rm x",
    "config get x",
    "ls --profile x",
    "auth login --profile x",
    "admin nodes --profile x",
  ]) {
    expect(await user.run(line)).toMatchObject(failure('no profile named "x"'));
  }
  await user.ok("config use __proto__");
  await user.ok("config rm __proto__");
  expect(await user.ok("config ls")).toBe("prod\thttp://n2:4437 ds");
  expect([statSync(user.configPath).mode & 0o777, readdirSync(dirname(user.configPath))]).toEqual([0o600, ["config.toml"]]);
});

test.skipIf(process.platform !== "linux")("the config file is in the user's config directory", async () => {
  using user = new User({ PICO_CONFIG: undefined });
  expect(await user.ok("config path", { environment: { HOME: "/h" } })).toBe("/h/.config/pico/config.toml");
  expect(await user.ok("config path", { environment: { HOME: "/h", XDG_CONFIG_HOME: "/x" } })).toBe("/x/pico/config.toml");
  expect(await user.run("config path")).toMatchObject(failure("set PICO_CONFIG"));
  expect(seen(await user.run(`ls --endpoint ${URL_A}`))).toBe("/a/ nobody");
});

test("a default profile that is missing is reported, and can be replaced", async () => {
  using user = new User();
  user.write("config.toml", 'default_profile = "Prod"\n[profiles.prod]');
  expect(await user.run("config ls")).toMatchObject(failure('no profile named "Prod"', 0));
  await user.ok("config use prod");
  expect(await user.run("config ls")).toEqual({ exitCode: 0, output: "prod (default)\t(empty)\n", errors: "" });
});

test("a config file that is a link stays one", async () => {
  using user = new User();
  const target = user.write("dotfile", "");
  symlinkSync(target, user.configPath);
  await user.ok("config set a --http2");
  expect([lstatSync(user.configPath).isSymbolicLink(), readFileSync(target, "utf8")]).toEqual([true, expect.stringContaining("http2")]);
});

test("files that Windows saved are read", async () => {
  using user = new User();
  for (const encoding of ["utf8", "utf16le"] as const) {
    user.write("config.toml", Buffer.from(`\ufeffdefault_profile = "é"\r\n[profiles."é"]\r\nendpoint = "${URL_A}"\r\n`, encoding));
    user.write("credentials.toml", Buffer.from(`\ufeff"é" = "${TOKEN}"\r\n`, encoding));
    expect(seen(await user.run("ls"))).toBe("/a/ stored");
  }
});

test.each([
  ["config.toml", 'default_profile = "gone"', 'no profile named "gone"'],
  ["config.toml", "endpoint = 1", 'unknown key "endpoint"'],
  ["config.toml", `[profiles.a]\ntoken = "${TOKEN}"`, "store the token with pico auth login"],
  ["config.toml", '[profiles.a]\nendpoint = "n2:4437"', 'profiles.a.endpoint "n2:4437" is not a server URL'],
  ["config.toml", '[profiles.a]\nprotocol = "kafka"', 'profiles.a.protocol "kafka" is not valid'],
  ["config.toml", '[profiles.a]\nhttp2 = "true"', "profiles.a.http2 is not a boolean"],
  ["config.toml", '[profiles.default]\ntls_ca = "ca.pem"', '/pico/ca.pem" does not exist'],
  ["credentials.toml", `# tokens\ndefault = ${TOKEN}`, "is not valid TOML at line 2"],
  ["credentials.toml", `default = "${TOKEN}x"`, "is not a token; replace it with pico auth login"],
])("%s with an error is rejected, without showing a token (%#)", async (name, content, message) => {
  using user = new User();
  user.write(name, content);
  const result = await user.run(`ls --endpoint ${URL_A}`);
  expect(result.errors).not.toContain(SECRET);
  expect(result).toMatchObject(failure(message));
});

test("a flag overrides its variable, which overrides the profile, and a stored token stays with its endpoint", async () => {
  using user = new User();
  await user.ok(`config set a --endpoint ${URL_A}`);
  await user.ok(`config set b --endpoint ${URL_B}`);
  await user.ok("auth login", { input: ` ${TOKEN}\r\n`, environment: { PICO_TOKEN: "variable" } });
  const admin = `admin nodes --admin-endpoint ${URL_B}`;
  for (const [line, environment, expected] of [
    ["ls", {}, "/a/ stored"],
    [`ls --endpoint ${URL_A}/`, { PICO_ENDPOINT: URL_B }, "/a/ stored"],
    ["ls", { PICO_ENDPOINT: URL_B }, "/b/ nobody"],
    ["ls", { PICO_PROFILE: "b" }, "/b/ nobody"],
    ["ls --profile a", { PICO_PROFILE: "b", PICO_TOKEN: "variable", PICO_ADMIN_TOKEN: "admin" }, "/a/ variable"],
    [`ls --token flag --endpoint ${URL_B}`, { PICO_TOKEN: "variable" }, "/b/ flag"],
    [admin, {}, "/b/admin/nodes stored"],
    [`${admin} --profile b`, {}, "/b/admin/nodes nobody"],
    [admin, { PICO_TOKEN: "variable", PICO_ADMIN_TOKEN: "admin" }, "/b/admin/nodes admin"],
  ] as const) {
    expect([line, seen(await user.run(line, { environment }))]).toEqual([line, expected]);
  }
  expect(await user.run(`ls --endpoint ${URL_B}`)).toMatchObject(
    failure(`the token of profile a was not sent, because it is for ${URL_A}`),
  );
  expect(await user.run(`auth status --endpoint ${URL_B}`)).toMatchObject({ exitCode: 1, output: expect.stringContaining("=not sent") });
  expect(await user.run(`auth login --endpoint ${URL_B}`, { input: TOKEN })).toMatchObject(failure(`profile a is for ${URL_A}`));
  await user.ok("config rm a");
  expect(existsSync(user.credentialsPath)).toBe(false);
});

test.each([
  ["stream", "https://PICO.test:443/", true],
  ["stream", "https://pico.test:4438", false],
  ["stream", "http://pico.test", false],
  ["stream", "http://127.0.0.1:4437", false],
  ["admin", "https://pico.test:9090", true],
  ["admin", "http://[::1]:9090", true],
  ["admin", "http://pico.test:9090", false],
  ["admin", "https://other.test:9090", false],
] as const)("the token for https://pico.test and the %s listener at %s: %p", (listener, endpoint, expected) => {
  expect(isProfileTarget({ ...EMPTY_PROFILE, endpoint: "https://pico.test" }, { listener, endpoint })).toBe(expected);
});

test("login stores a token privately, and logout removes it", async () => {
  using user = new User();
  expect(await user.run("auth status")).toMatchObject({ exitCode: 1, output: "profile=default token=none\n" });
  for (const input of ["", "x", `${TOKEN}\n${TOKEN}`]) expect((await user.run("auth login", { input })).exitCode).toBe(1);
  expect(await user.run(`auth login --token ${TOKEN}`)).toMatchObject(failure("stored token svc/a for profile default", 0));
  expect(readFileSync(user.credentialsPath, "utf8")).toBe(`default = "${TOKEN}"\n`);
  expect(statSync(user.credentialsPath).mode & 0o777).toBe(0o600);
  expect(await user.ok("auth status")).toBe("profile=default token=svc/a endpoint=none");
  await user.ok("auth logout");
  await user.ok("auth logout");
  expect(existsSync(user.credentialsPath)).toBe(false);
});

test.skipIf(process.platform === "win32").each([
  [`typo\x15${TOKEN}x\x7f\r`, 0],
  [`${TOKEN}\x03`, 130],
])(
  "login at a terminal does not echo the token (%#)",
  async (keys, exitCode) => {
    using user = new User();
    let screen = "";
    const ended = Promise.withResolvers<void>();
    await using terminal = new Bun.Terminal({
      data(self, bytes) {
        screen += Buffer.from(bytes).toString();
        if (screen === "token: ") self.write(keys);
        if (screen.includes("\n")) ended.resolve();
      },
    });
    const env = { ...cleanEnvironment(), PICO_CONFIG: user.configPath };
    const child = Bun.spawn([...CURRENT_PROGRAM, "auth", "login"], { env, terminal });
    expect(await child.exited).toBe(exitCode);
    await ended.promise;
    expect([screen.startsWith("token: \r\n"), existsSync(user.credentialsPath)]).toEqual([true, exitCode === 0]);
  },
  180_000,
);

test("generate prints a token with the given id", async () => {
  using user = new User();
  expect(parseToken(await user.ok("auth generate"))?.id).toBe("root");
  expect(parseToken(await user.ok("auth generate --id ops/é"))?.id).toBe("ops/é");
  expect(await user.run(`auth generate --id ${"x".repeat(97)}`)).toMatchObject(failure("is not a token id", 2));
});

test("a token in the wrong place, or in the environment, is never printed", async () => {
  using user = new User({ PICO_TOKEN: TOKEN });
  for (const line of [
    "auth login T",
    "auth T",
    "ls --tokn=T",
    "ls -tT",
    "ls --profile T",
    "admin tokens revoke T",
    "ls --tls-ca T",
    "ls -h",
  ]) {
    const { output, errors } = await user.run(line.replace("T", TOKEN));
    expect([line, output + errors]).toEqual([line, expect.not.stringContaining(SECRET)]);
  }
});

test.each([
  ["stream", "https://b.test/", true],
  ["stream", "https://b.test,https://a.test", true],
  ["stream", "https://a.test,https://c.test", false],
  ["admin", "https://b.test:9090", true],
  ["admin", "https://c.test:9090", false],
] as const)("the token of a profile with two endpoints goes to the %s listener at %s: %p", (listener, endpoint, expected) => {
  expect(isProfileTarget({ ...EMPTY_PROFILE, endpoint: "https://a.test,https://b.test" }, { listener, endpoint })).toBe(expected);
});
