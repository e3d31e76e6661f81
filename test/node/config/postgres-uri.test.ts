import { expect, test } from "bun:test";
import { formatPostgresLocation } from "../../../src/io/sql/postgres/config.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { postgresConfigFromUrl, postgresWalFromUri } from "../../../src/node/config/postgres-uri.ts";

type Variables = Readonly<Record<string, string>>;

const read = (text: string, variables: Variables = {}) =>
  postgresConfigFromUrl(text, "--meta-url", (path) => `/home/me/${path}`, variables);

function errorOf(text: string, variables: Variables = {}): string {
  try {
    read(text, variables);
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

test("accepts URLs in the forms that providers print", () => {
  const forms: readonly (readonly [string, object])[] = [
    [
      "postgresql://u:p@ep-a-1.us-east-2.aws.neon.tech/neondb?sslmode=require&channel_binding=require&options=endpoint%3Dep-a-1",
      { tls: { mode: "verify-full", rootCertificatePath: null }, options: { settings: [], startup: "endpoint=ep-a-1" } },
    ],
    [
      "postgres://postgres.ref:p@aws-0-eu-west-1.pooler.supabase.com:5432/postgres?sslmode=require&supa=base-pooler.x&pgbouncer=true",
      { user: "postgres.ref", tls: { mode: "require" } },
    ],
    ["postgresql://u:p@/d?host=/cloudsql/project:region:name", { hosts: [{ host: "/cloudsql/project:region:name", port: 5432 }] }],
    ["postgresql://a.postgres.database.azure.com:5432/postgres?user=u@a&password=p&ssl=true", { user: "u@a", tls: { mode: "require" } }],
    [
      String.raw`host=a.rds.amazonaws.com port = 5433 dbname=d user=u password='it\'s a=b' sslrootcert=ca.pem sslmode=verify-full`,
      { hosts: [{ host: "a.rds.amazonaws.com", port: 5433 }], password: "it's a=b", tls: { rootCertificatePath: "/home/me/ca.pem" } },
    ],
    ["postgres://u:p@a.compute-1.amazonaws.com:5432/d?sslmode=no-verify", { tls: { mode: "require" } }],
  ];
  for (const [text, expected] of forms) expect(read(text)).toMatchObject(expected);
});

test("reads the rest of libpq's syntax", () => {
  const forms: readonly (readonly [string, object])[] = [
    ["postgres://u:a#b?c:d+e&f=[g]@h/d", { password: "a#b?c:d+e&f=[g]", database: "d" }],
    ["postgres://u:p@h:1/d?user=v&password=q&host=a,::1&port=2&dbname=e", { user: "v", password: "q", database: "e" }],
    ["postgres://u@/d?host=a,::1&port=2", { hosts: ["a", "::1"].map((host) => ({ host, port: 2 })) }],
    ["postgres://u@h/d?sslrootcert=system", { tls: { mode: "verify-full" } }],
    ["postgres://u@h/d?sslrootcert=ca.pem", { tls: { mode: "require", rootCertificatePath: "/home/me/ca.pem" } }],
    ["postgres://u@h/d?sslmode=allow&channel_binding=prefer&gssencmode=disable&target_session_attrs=any", { tls: { mode: "prefer" } }],
    ["postgres://u@h/d?connect_timeout=0&fallback_application_name=x", { connectTimeoutMs: 60_000, applicationName: "x" }],
  ];
  for (const [text, expected] of forms) expect(read(text)).toMatchObject(expected);
  expect(formatPostgresLocation(read("postgres://u@%2Frun%2Fpg:5433/d"))).toBe("postgres://%2Frun%2Fpg:5433/d");
  expect(read(String.raw`postgres://u@h/d?options=-c a.b=1\ 2 endpoint=x -cc=3 --work-mem=8MB`).options).toEqual({
    settings: [
      ["a.b", "1 2"],
      ["c", "3"],
      ["work_mem", "8MB"],
    ],
    startup: "endpoint=x",
  });
});

test("variables supply what the URL leaves out, and errors name them", () => {
  const variables = { PGHOST: "e", PGPORT: "7", PGDATABASE: "ed", PGUSER: "eu", PGPASSWORD: "ep", PGSSLROOTCERT: "ca.pem", PGAPPNAME: "" };
  const fromVariables = { hosts: [{ host: "e", port: 7 }], database: "ed", user: "eu", password: "ep", applicationName: "pico" };
  expect(read("postgres://", variables)).toMatchObject({ ...fromVariables, tls: { mode: "require" } });
  expect(read("postgres://u:p@h:1/d?sslmode=disable", variables)).toEqual(read("postgres://u:p@h:1/d?sslmode=disable"));
  expect(read("postgres://h/d", { USER: "me", HOME: "x" })).toMatchObject({ user: "me", passwordFile: { path: "/home/me/x/.pgpass" } });
  expect(errorOf("postgres://u@h/d", { PGSSLMODE: "verify" })).toContain("PGSSLMODE must be one of");
  expect(errorOf("postgres://u@h/d", { PGREQUIREAUTH: "md5" })).toContain("PGREQUIREAUTH cannot be honoured");
  expect(errorOf("postgres://u@h/d", { PGPORT: "x" })).toContain("in PGPORT is invalid");
  expect(errorOf("postgres://u@h/d?sslrootcert=ca.pem", { PGSSLMODE: "disable" })).toContain("needs sslmode");
});

test("a WAL's URL is read in the same way", () => {
  const wal = (text: string) => postgresWalFromUri(text, 2, "--wal", (path) => path, { PGUSER: "eu" });
  expect(wal("7@postgres://:a?linger=9&b@h/d?channel_binding=require&maxInflight=8")).toMatchObject({
    id: 7,
    config: { user: "eu", password: "a?linger=9&b", tls: { mode: "verify-full" } },
    parameters: { lingerMs: 0, inFlightMax: 8 },
  });
  expect(wal("host=h dbname=d allowUnsafe=true")).toMatchObject({ id: 2, isUnsafeAllowed: true });
});

test("rejects invalid URLs without revealing the password", () => {
  const invalidUrls: readonly (readonly [string, RegExp])[] = [
    ["postgres://h/d", /user is missing/],
    ["postgres://:secret@h/d", /user is missing/],
    ["postgres://u:secret@/d", /host is missing/],
    ["postgres://u:secret@h", /database name is missing/],
    ["postgres://u:secret@h/", /database name is missing/],
    ["postgres:u:secret@h/d", /expected postgres:/],
    ["postgres://u:sec@ret@h/d", /percent-encode special/],
    ["postgres://u:secret%zz@h/d", /percent-encoding/],
    ["postgres://u:secret%00@h/d", /zero byte/],
    ["postgres://u:secret/d", /host 1 is invalid/],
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
    ["postgres://u:secret@h/d?connect_timeout=soon", /connect_timeout must be an integer/],
    ["postgres://u:secret@h/d?sslmode=prefer&sslrootcert=ca.pem", /sslrootcert needs sslmode=require/],
    ["postgres://u:secret@h/d?sslmode=disable&sslnegotiation=direct", /sslnegotiation needs sslmode=require/],
    ["postgres://u:secret@h/d?sslmode=disable&channel_binding=require", /channel_binding requires TLS/],
    ["postgres://u:secret@%2Ftmp/d?channel_binding=require", /channel_binding requires TLS/],
    ["postgres://u:secret@h/d?require_auth=scram-sha-256", /require_auth cannot be honoured: .*verify-full/],
    ["postgres://u:secret@h/d?gssencmode=require", /gssencmode cannot be honoured/],
    ["postgres://u:secret@h/d?sslcrl=secret", /sslcrl cannot be honoured/],
    ["postgres://u:secret@h/d?connection_limit=1", /connection_limit cannot be honoured: use max/],
    ["postgres://u:secret@h/d?constructor=1", /parameter 1 is unknown/],
    ["postgres://u:secret@h/d?options=--Synchronous-Commit%3Doff", /options sets synchronous_commit.*use synchronousCommit/],
    ["postgres://u:secret@h/d?options=-c%20statement_timeout%3D0", /options sets statement_timeout/],
    ["postgres://u:secret@h/d?options=-c+secret%3D1", /options is invalid.*%20/],
    ["postgres://u:secret@a,b,c/d?port=1,2", /one port for all hosts/],
    ["postgres://u@h/d&password=secret", /put \? before/],
    ["host=h dbname=d user=u password='secret", /expected NAME=VALUE/],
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
