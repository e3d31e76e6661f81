/** TLS connections to a server with a self-signed certificate for `localhost`. */
import { beforeAll, describe, expect, test } from "bun:test";
import { chmodSync, chownSync, statSync } from "node:fs";
import { join } from "node:path";
import { POSTGRES_PASSWORD, POSTGRES_USER, type PostgresServer } from "../../../../scripts/postgres.ts";
import type { PostgresConfig, PostgresTls } from "../../../../src/io/sql/postgres/config.ts";
import { PostgresSession } from "../../../../src/io/sql/postgres/session.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { isPicoError } from "../../../../src/lib/errors.ts";
import { eventually } from "../../../support/eventually.ts";
import { CURRENT_PROGRAM } from "../../../support/pico-program.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { configFromUrl, queryOnce, testPostgresConfig } from "./test-database.ts";

const ENCRYPTION = "SELECT ssl, version, client_dn FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
/** Keeps `pico doctor` away from the default ports. */
const DOCTOR_FLAGS = ["--listen", "127.0.0.1:0", "--ds-listen", "127.0.0.1:0", "--no-admin"];
const QUERY = { name: "query", mayCommit: false };
const NO_FILES = { rootCertificatePath: null, certificatePath: null, keyPath: null };

/** Returns whether the connection is encrypted, or the error message if connecting failed. */
async function connect(
  server: PostgresServer,
  tls: Partial<PostgresTls>,
  changes: Partial<PostgresConfig> = {},
): Promise<boolean | string> {
  const config = testPostgresConfig(server, { tls: { mode: "prefer", ...NO_FILES, ...tls }, ...changes });
  try {
    const session = await PostgresSession.open({ config, clock: systemClock });
    const [row] = await session.query<{ ssl: boolean }>(QUERY, "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()");
    await session.close();
    return row?.ssl ?? "no result";
  } catch (error) {
    if (isPicoError(error, "database_failed")) return error.message;
    throw error;
  }
}

describeOnPostgres("Postgres without TLS", (server) => {
  test("connects unencrypted unless TLS is required", async () => {
    for (const mode of ["disable", "prefer"] as const) expect([mode, await connect(server(), { mode })]).toEqual([mode, false]);
    for (const mode of ["require", "verify-ca", "verify-full"] as const) {
      expect([mode, await connect(server(), { mode })]).toEqual([mode, expect.stringContaining("connecting failed")]);
    }
  });
});

const hasOpenssl = Bun.which("openssl") !== null || process.env.CI !== undefined;
if (!hasOpenssl) console.log("skipped: Postgres with TLS: openssl is needed to create a certificate");

const describeWithTls = hasOpenssl ? describeOnPostgres : describe.skip;
describeWithTls("Postgres with TLS", (server: () => PostgresServer) => {
  let rootCertificatePath = "";
  beforeAll(async () => {
    const admin = server().client();
    const [found] = await admin<{ data_directory: string }[]>`SHOW data_directory`;
    const directory = found?.data_directory ?? "";
    const [certificate, key] = [join(directory, "server.crt"), join(directory, "server.key")];
    const subject = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"];
    const args = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2", ...subject];
    const child = Bun.spawn(["openssl", ...args, "-keyout", key, "-out", certificate], { stdio: ["ignore", "ignore", "pipe"] });
    if ((await child.exited) !== 0) throw new Error(`openssl failed: ${await child.stderr.text()}`);
    const { uid, gid } = statSync(directory);
    for (const path of [certificate, key]) chownSync(path, uid, gid);
    chmodSync(key, 0o600);
    await admin.unsafe("ALTER SYSTEM SET ssl = on");
    await admin.unsafe("ALTER SYSTEM SET ssl_ca_file = 'server.crt'");
    await admin`SELECT pg_reload_conf()`;
    await admin.end();
    rootCertificatePath = certificate;
    await eventually(async () => (await connect(server(), { mode: "prefer" })) === true);
  }, 180_000);

  const named = () => ({ hosts: [{ host: "localhost", port: server().port }] });

  test("prefer and require use TLS without verification, and disable does not use it", async () => {
    expect(await connect(server(), { mode: "disable" })).toBe(false);
    for (const mode of ["prefer", "require"] as const) expect([mode, await connect(server(), { mode })]).toEqual([mode, true]);
  });

  test("verify-full requires a trusted certificate that matches the host name", async () => {
    expect(await connect(server(), { mode: "verify-full", rootCertificatePath }, named())).toBe(true);
    expect(await connect(server(), { mode: "verify-full", rootCertificatePath })).toContain("connecting failed");
    expect(await connect(server(), { mode: "verify-full" }, named())).toContain("connecting failed");
  });

  test("verify-ca, and require with a root certificate, accept a trusted certificate for any host name", async () => {
    for (const mode of ["verify-ca", "require"] as const)
      expect([mode, await connect(server(), { mode, rootCertificatePath })]).toEqual([mode, true]);
    expect(await connect(server(), { mode: "verify-ca" })).toContain("connecting failed");
  });

  const urlOf = (host: string, parameters: string) => server().url(undefined, parameters).replace("127.0.0.1", host);
  const query = (host: string, parameters: string) => queryOnce(configFromUrl(urlOf(host, parameters)), ENCRYPTION);
  const unverified = { message: expect.stringMatching(/connecting failed.*give its CA with sslrootcert/) };

  test("channel_binding=require verifies the certificate and the host name", async () => {
    const bound = "sslmode=require&channel_binding=require";
    expect(await query("localhost", `${bound}&sslrootcert=${rootCertificatePath}`)).toMatchObject({ ssl: true });
    expect(await query("127.0.0.1", `${bound}&sslrootcert=${rootCertificatePath}`)).toMatchObject(unverified);
    expect(await query("localhost", bound)).toMatchObject(unverified);
    expect(await query("localhost", "sslrootcert=system")).toMatchObject(unverified);
  });

  test("the command line trusts the system's authorities, and reads PGPASSWORD", async () => {
    const url = `postgres://${POSTGRES_USER}@localhost:${server().port}/picomq?sslmode=require&channel_binding=require`;
    const child = Bun.spawn([...CURRENT_PROGRAM, "doctor", "--meta-url", url, ...DOCTOR_FLAGS], {
      cwd: server().dataPath,
      stderr: "ignore",
      env: { SSL_CERT_FILE: rootCertificatePath, PGPASSWORD: POSTGRES_PASSWORD, PGCONNECT_TIMEOUT: "30", PGTARGETSESSIONATTRS: "any" },
    });
    expect(await child.stdout.text()).toContain("is reachable and has no cluster yet");
    await child.exited;
  }, 180_000);

  test("sslpassword decrypts the client's key", async () => {
    const [key, encrypted] = [join(server().dataPath, "server.key"), join(server().dataPath, "encrypted.key")];
    await Bun.spawn(["openssl", "pkey", "-in", key, "-aes256", "-passout", "pass:hunter2", "-out", encrypted]).exited;
    const files = `sslcert=${rootCertificatePath}&sslkey=${encrypted}`;
    expect(await query("localhost", `${files}&sslpassword=hunter2`)).toMatchObject({ client_dn: "/CN=localhost" });
    const error = await query("localhost", `${files}&sslpassword=hunter3`);
    expect(error).toMatchObject({ code: "database_failed", message: expect.stringContaining("sslpassword") });
    expect(Bun.inspect(error)).not.toContain("hunter3");
  });

  test("sslnegotiation=direct connects if the server supports it", async () => {
    const found = await queryOnce(
      testPostgresConfig(server()),
      "SELECT current_setting('server_version_num')::integer >= 170000 AS is_new",
    );
    const expected = (found as { is_new: boolean }).is_new ? { ssl: true } : { code: "database_failed" };
    expect(await query("localhost", "sslmode=require&sslnegotiation=direct")).toMatchObject(expected);
  });

  test("ssl_min_protocol_version rejects a server with older TLS", async () => {
    const limitTo = async (version: string) => {
      await queryOnce(testPostgresConfig(server()), `ALTER SYSTEM SET ssl_max_protocol_version = '${version}'`);
      await queryOnce(testPostgresConfig(server()), "SELECT pg_reload_conf()");
      await eventually(async () => ((await query("localhost", "sslmode=require")) as { version?: string }).version === version);
    };
    await limitTo("TLSv1.2");
    expect(await query("localhost", "ssl_min_protocol_version=TLSv1.3")).toMatchObject({ code: "database_failed" });
    await limitTo("TLSv1.3");
    expect(await query("localhost", "ssl_min_protocol_version=TLSv1.3")).toMatchObject({ version: "TLSv1.3" });
  }, 180_000);

  test("an encrypted session ends when the server kills it or the client abandons it", async () => {
    const config = testPostgresConfig(server(), { tls: { mode: "require", ...NO_FILES } });
    const closed = Promise.withResolvers<void>();
    const session = await PostgresSession.open({ config, clock: systemClock, onClosed: closed.resolve });
    const other = await PostgresSession.open({ config, clock: systemClock });
    const [row] = await session.query<{ pid: number }>(QUERY, "SELECT pg_backend_pid() AS pid");
    await other.query(QUERY, "SELECT pg_terminate_backend($1)", [row?.pid ?? 0]);
    await closed.promise;
    expect(session.isEnded).toBe(true);
    const sleeping = other.query(QUERY, "SELECT pg_sleep(60)").catch((error: unknown) => error);
    other.end();
    expect(await sleeping).toMatchObject({ code: "database_failed" });
  });

  test("the error names an unreadable certificate file", async () => {
    const message = await connect(server(), { mode: "verify-full", rootCertificatePath: "/nonexistent/ca.pem" });
    expect(message).toMatch(/sslrootcert .*\/nonexistent\/ca\.pem/);
  });
});
