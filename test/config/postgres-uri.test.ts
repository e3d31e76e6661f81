import { expect, test } from "bun:test";
import { postgresConfigFromUrl } from "../../src/config/postgres-uri.ts";
import { PicoError } from "../../src/lib/errors.ts";
import { formatPostgresLocation } from "../../src/sql/postgres/config.ts";

const read = (text: string) => postgresConfigFromUrl(text, "--meta-url", (path) => `/home/me/${path}`);

function errorOf(text: string): string {
  try {
    read(text);
  } catch (error) {
    if (error instanceof PicoError && error.code === "settings") return error.message;
    throw error;
  }
  return "read";
}

test("omitted parts of a Postgres URL get their defaults", () => {
  expect(read("postgres://u@h/d")).toEqual({
    hosts: [{ host: "h", port: 5432 }],
    database: "d",
    user: "u",
    password: null,
    tls: { mode: "prefer", rootCertificatePath: null, certificatePath: null, keyPath: null },
    connectionsMax: 4,
    connectTimeoutMs: 5000,
    applicationName: "pico",
    synchronousCommit: "on",
  });
});

test("parses and percent-decodes hosts, credentials and parameters", () => {
  const config = read(
    "postgresql://u%40x:p%2Fw%3A%40:@db.example.com:6432,[::1],10.0.0.1:1/a%20b?sslmode=verify-full&sslrootcert=ca.pem&sslcert=c.pem&sslkey=k.pem" +
      "&connect_timeout=9&max=20&application_name=node%201&synchronousCommit=remote_apply&target_session_attrs=read-write",
  );
  expect(config).toEqual({
    hosts: [
      { host: "db.example.com", port: 6432 },
      { host: "::1", port: 5432 },
      { host: "10.0.0.1", port: 1 },
    ],
    database: "a b",
    user: "u@x",
    password: "p/w:@:",
    tls: {
      mode: "verify-full",
      rootCertificatePath: "/home/me/ca.pem",
      certificatePath: "/home/me/c.pem",
      keyPath: "/home/me/k.pem",
    },
    connectionsMax: 20,
    connectTimeoutMs: 9000,
    applicationName: "node 1",
    synchronousCommit: "remote_apply",
  });
  expect(formatPostgresLocation(config)).toBe("postgres://db.example.com:6432,[::1]:5432,10.0.0.1:1/a b");
});

test("sslrootcert=system selects the system's certificate authorities", () => {
  expect(read("postgres://u@h/d?sslmode=verify-full&sslrootcert=system").tls).toMatchObject({
    mode: "verify-full",
    rootCertificatePath: null,
  });
});

test("rejects invalid URLs without revealing the password", () => {
  const invalidUrls: readonly (readonly [string, RegExp])[] = [
    ["postgres://h/d", /user is missing/],
    ["postgres://:secret@h/d", /user is missing/],
    ["postgres://u:secret@/d", /host is missing/],
    ["postgres://u:secret@h", /expected postgres:/],
    ["postgres://u:secret@h/", /database name is missing/],
    ["postgres:u:secret@h/d", /expected postgres:/],
    ["postgres://u:sec@ret@h/d", /percent-encode special/],
    ["postgres://u:secret%zz@h/d", /percent-encoding/],
    ["postgres://u:secret%00@h/d", /zero byte/],
    ["postgres://u:secret/d", /user is missing/],
    ["postgres://u@v:secret/d", /host 1 is invalid/],
    ["postgres://u:secret@h:0/d", /port of host 1/],
    ["postgres://u:secret@h,h:65536/d", /port of host 2/],
    ["postgres://u:secret@h,,h/d", /host is missing/],
    ["postgres://u:secret@h_/d?sslmod=verify-full", /parameter 1 is unknown; expected one of sslmode/],
    ["postgres://u:secret@h/d?max=5&secret=1", /parameter 2 is unknown/],
    ["postgres://u:secret@h/d?sslmode=secret", /sslmode must be one of/],
    ["postgres://u:secret@h/d?max=1", /from 2 to 100/],
    ["postgres://u:secret@h/d?max=4&max=5", /twice/],
    ["postgres://u:secret@h/d?max=", /is empty/],
    ["postgres://u:secret@h/d?connect_timeout=0", /from 1 to 60/],
    ["postgres://u:secret@h/d?sslrootcert=ca.pem", /require sslmode/],
    ["postgres://u:secret@h/d?sslmode=require&sslcert=c.pem", /must be given together/],
    ["postgres://u:secret@h/d?sslmode=require&sslrootcert=system", /needs sslmode=verify-full/],
    ["postgres://u:secret@h/d?synchronousCommit=off", /synchronousCommit must be one of/],
    ["postgres://u:secret@h/d?target_session_attrs=standby", /must be one of primary/],
  ];
  for (const [text, expected] of invalidUrls) {
    const message = errorOf(text);
    expect([text, message]).toEqual([text, expect.stringMatching(/^unsupported --meta-url /)]);
    expect([text, message]).toEqual([text, expect.stringMatching(expected)]);
    expect(message).not.toContain("secret");
  }
});
