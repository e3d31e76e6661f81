/** Postgres and MinIO in a sandbox, on the ports and with the credentials that the docs use. */
import { appendFileSync, mkdirSync } from "node:fs";
import { join } from "node:path";
import { buildMinio } from "../../../scripts/minio.ts";
import { giveToUnprivilegedUser } from "../../../scripts/unprivileged.ts";
import { commandsOf, documentedBlock, fillIn } from "./documented-commands.ts";
import { installCondaPackages } from "./install.ts";
import type { Daemon, Sandbox } from "./sandbox.ts";
import type { Shell, Variables } from "./shell.ts";

const AS_NOBODY = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"];

export const STORE_CREDENTIALS = { AWS_ACCESS_KEY_ID: "pico", AWS_SECRET_ACCESS_KEY: "pico-secret", AWS_REGION: "us-east-1" };

export interface SandboxedPostgres {
  readonly daemon: Daemon;
  /** Runs as the server's user, in a directory of its own. `psql` connects as the superuser. */
  readonly shell: Shell;
}

export function installPostgres(version: number): Promise<string> {
  return installCondaPackages(`postgres-${version}`, [`postgresql=${version}`]);
}

/** Starts a server on 127.0.0.1, and creates the user and the database as the docs say. */
export async function startPostgres(sandbox: Sandbox, version: number): Promise<SandboxedPostgres> {
  // The clone may be in a directory that only root can enter.
  const home = join(sandbox.directory, "postgres-home");
  await sandbox.shell.run(`mkdir ${home} && mount --bind '${await installPostgres(version)}' ${home}`);
  const directory = join(sandbox.directory, "postgres");
  mkdirSync(directory);
  giveToUnprivilegedUser(directory);
  const shell = sandbox.shell.withPrograms(join(home, "bin")).with({
    enter: [...sandbox.shell.options.enter, ...AS_NOBODY],
    directory,
    variables: { HOME: directory, PGHOST: "127.0.0.1", PGUSER: "postgres" },
  });
  await shell.run(`
    initdb --pgdata primary --username postgres --auth trust --no-sync
    sed --in-place '1i host all pico all scram-sha-256' primary/pg_hba.conf`);
  appendFileSync(join(directory, "primary/postgresql.conf"), "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\n");
  const daemon = await sandbox.start("postgres", "postgres -D primary", shell);
  await shell.waitUntil("pg_isready");
  const [, create = ""] = commandsOf(documentedBlock("docs/operate/cluster.md", "database"));
  await shell.run(fillIn(create, { "sudo -u postgres ": "" }));
  return { daemon, shell };
}

/** Starts a server with these buckets. Returns the variables of its clients. */
export async function startMinio(sandbox: Sandbox, buckets: readonly string[]): Promise<Variables> {
  for (const bucket of buckets) mkdirSync(join(sandbox.directory, "minio", bucket), { recursive: true });
  const variables = {
    MINIO_ROOT_USER: STORE_CREDENTIALS.AWS_ACCESS_KEY_ID,
    MINIO_ROOT_PASSWORD: STORE_CREDENTIALS.AWS_SECRET_ACCESS_KEY,
    MINIO_BROWSER: "off",
    MINIO_UPDATE: "off",
  };
  const command = `'${await buildMinio()}' server --quiet --address 127.0.0.1:9000 minio`;
  await sandbox.start("minio", command, sandbox.shell.with({ variables }));
  await sandbox.shell.waitUntil("curl --fail --silent --show-error http://127.0.0.1:9000/minio/health/ready");
  return { ...STORE_CREDENTIALS, AWS_ENDPOINT_URL: "http://127.0.0.1:9000" };
}
