import { expect, test } from "bun:test";
import { type Environment, FlagValues } from "../../../src/cli/framework/flag-values.ts";
import { readServeSettings } from "../../../src/cli/server/serve-settings.ts";

const URL = "postgres://app:hush@db.test/shop";

const read = (environment: Environment) => readServeSettings(new FlagValues(new Map(), environment), "/home/me").outbox;

test("the outbox is off unless it has a database, which is read as that of the metadata is", () => {
  expect(read({})).toBeUndefined();
  expect(read({ PICO_OUTBOX: `${URL}?sslmode=verify-full&sslrootcert=ca.pem`, PICO_OUTBOX_ALLOW: "/emails, /app/" })).toMatchObject({
    config: { database: "shop", password: "hush", tls: { mode: "verify-full", rootCertificatePath: "/home/me/ca.pem" } },
    allowedPrefixes: ["/emails", "/app/"],
    pollMs: 50,
  });
  expect(read({ PICO_OUTBOX: URL, PICO_OUTBOX_ALLOW: "/", PICO_OUTBOX_POLL_MS: "5" })?.pollMs).toBe(5);
});

test("a URL of Prisma sets the search path, and its pool's parameters are ignored", () => {
  const pool = "pgbouncer=true&connection_limit=1&pool_timeout=0&socket_timeout=5&statement_cache_size=0";
  const environment = { PICO_OUTBOX: `${URL}?schema=My%22App&${pool}`, PICO_OUTBOX_ALLOW: "/", PGOPTIONS: "-c work_mem=8MB" };
  expect(read(environment)?.config.options?.settings).toEqual([
    ["work_mem", "8MB"],
    ["search_path", '"My""App"'],
  ]);
});

test("a URL may have row_security=on", () => {
  const environment = { PICO_OUTBOX: URL, PICO_OUTBOX_ALLOW: "/" };
  expect(read({ ...environment, PICO_OUTBOX: `${URL}?row_security=on` })).toEqual(read(environment));
});

test.each<[Environment, string]>([
  [{ PICO_OUTBOX: URL }, "--outbox needs --outbox-allow"],
  [{ PICO_OUTBOX_ALLOW: "/" }, "--outbox-allow needs --outbox"],
  [{ PICO_OUTBOX_POLL_MS: "5" }, "--outbox-poll-ms needs --outbox"],
  [{ PICO_OUTBOX: URL, PICO_OUTBOX_ALLOW: "emails" }, "begin it with a slash"],
  [{ PICO_OUTBOX: URL, PICO_OUTBOX_ALLOW: "/app/*" }, "only plain text ends with *"],
  [{ PICO_OUTBOX: URL, PICO_OUTBOX_ALLOW: URL }, "is not a prefix"],
  [{ PICO_OUTBOX: URL, PICO_OUTBOX_ALLOW: "/", PICO_OUTBOX_POLL_MS: "0" }, "is not an integer from 1"],
  [{ PICO_OUTBOX: "mysql://app:hush@db.test/shop", PICO_OUTBOX_ALLOW: "/" }, "is not a Postgres URL"],
  [{ PICO_OUTBOX: `${URL}?sslmod=require`, PICO_OUTBOX_ALLOW: "/" }, "parameter 1 is unknown"],
  [{ PICO_OUTBOX: `${URL}?schema=`, PICO_OUTBOX_ALLOW: "/" }, "parameter schema is empty"],
  [{ PICO_OUTBOX: `${URL}?schema=a&schema=b`, PICO_OUTBOX_ALLOW: "/" }, "parameter schema is given twice"],
])("%j is rejected without showing the password", (environment, message) => {
  expect(() => read(environment)).toThrow(message);
  expect(() => read(environment)).not.toThrow("hush");
});
