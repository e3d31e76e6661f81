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

test.each<[Environment, string]>([
  [{ PICO_OUTBOX: URL }, "--outbox needs --outbox-allow"],
  [{ PICO_OUTBOX_ALLOW: "/" }, "--outbox-allow needs --outbox"],
  [{ PICO_OUTBOX_POLL_MS: "5" }, "--outbox-poll-ms needs --outbox"],
  [{ PICO_OUTBOX: URL, PICO_OUTBOX_ALLOW: "emails" }, "begin it with a slash"],
  [{ PICO_OUTBOX: URL, PICO_OUTBOX_ALLOW: "/app/*" }, "use no wildcard"],
  [{ PICO_OUTBOX: URL, PICO_OUTBOX_ALLOW: URL }, "is not a prefix"],
  [{ PICO_OUTBOX: URL, PICO_OUTBOX_ALLOW: "/", PICO_OUTBOX_POLL_MS: "0" }, "is not an integer from 1"],
  [{ PICO_OUTBOX: "mysql://app:hush@db.test/shop", PICO_OUTBOX_ALLOW: "/" }, "is not a Postgres URL"],
  [{ PICO_OUTBOX: `${URL}?sslmod=require`, PICO_OUTBOX_ALLOW: "/" }, "parameter 1 is unknown"],
])("%j is rejected without showing the password", (environment, message) => {
  expect(() => read(environment)).toThrow(message);
  expect(() => read(environment)).not.toThrow("hush");
});
