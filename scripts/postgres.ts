/**
 * Real Postgres for tests, benchmarks and trying out, from the package `embedded-postgres`, whose executables come with
 * the other packages of the project: there is nothing to build, and no Docker in it.
 *
 *   bun scripts/postgres.ts serve [DIRECTORY]     runs one with the database `picomq`, until Ctrl-C; without DIRECTORY its data go
 *
 * `PICO_TEST_POSTGRES` names another installation: the folder with `bin/initdb` and `bin/postgres`. The package has no
 * `pg_dump`, which wants a server no newer than itself: where one is needed Debian's installation has both. A server listens on
 * a free port of the loopback interface, and is ended by whoever started it. Postgres refuses to run as root, so there it
 * runs as `nobody`, from a temporary copy of the installation if that user cannot reach it.
 */
import { closeSync, existsSync, mkdirSync, openSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import postgres from "postgres";
import { freePort } from "./free-port.ts";
import { copyForUnprivilegedUser, giveToUnprivilegedUser, isReachable, makeReachableDirectory, UNPRIVILEGED_USER } from "./unprivileged.ts";

const root = dirname(import.meta.dir);
const PACKAGE = join(
  root,
  "node_modules/@embedded-postgres",
  `${process.platform === "win32" ? "windows" : process.platform}-${process.arch}`,
);
const START_MS_MAX = 60_000;
const START_TRIES_MAX = 20;
const START_PAUSE_MS = 250;

export const POSTGRES_HOME = process.env.PICO_TEST_POSTGRES ?? join(PACKAGE, "native");
export const POSTGRES_MISSING = `no Postgres at ${POSTGRES_HOME}: install the packages (node scripts/bootstrap.mjs), or name an installation with PICO_TEST_POSTGRES=FOLDER`;
const DEBIAN_FOLDER = "/usr/lib/postgresql";
/** An installation with `pg_dump` and `pg_restore` beside the server; null: there is none. */
export const POSTGRES_TOOLS_HOME = findTools();
export const POSTGRES_TOOLS_MISSING =
  "no Postgres with pg_dump: apt-get install postgresql, or name an installation with PICO_TEST_POSTGRES=FOLDER";
export const POSTGRES_DATABASE = "picomq";
/** Of the servers that are started here, which nobody else reaches. */
export const POSTGRES_USER = "pico-test";
export const POSTGRES_PASSWORD = "pico-test-secret/@:";

export interface PostgresServer {
  readonly port: number;
  readonly logPath: string;
  /** The folder of its data, which others may copy or replace while it is halted. */
  readonly dataPath: string;
  /** `postgres://…` of a database of this server; `parameters`: `sslmode=require&…`. */
  url(database?: string, parameters?: string): string;
  /** A database that nobody else uses; returns its name. */
  makeDatabase(): Promise<string>;
  /** A client for what a test arranges behind the back of the product; whoever asks ends it. */
  client(database?: string): postgres.Sql;
  /** Ends the server and keeps its data: `SIGINT` with a message to its clients, `SIGKILL` as a crash. */
  halt(signal: "SIGINT" | "SIGKILL"): Promise<void>;
  /** Starts it again where it was. */
  resume(): Promise<void>;
  stop(): Promise<void>;
}

export function isPostgresThere(): boolean {
  return existsSync(join(POSTGRES_HOME, "bin/postgres"));
}

function findTools(): string | null {
  const versions = existsSync(DEBIAN_FOLDER) ? readdirSync(DEBIAN_FOLDER).sort((left, right) => Number(right) - Number(left)) : [];
  const homes = [POSTGRES_HOME, ...versions.map((version) => join(DEBIAN_FOLDER, version))];
  return homes.find((home) => ["postgres", "pg_dump", "pg_restore"].every((name) => existsSync(join(home, "bin", name)))) ?? null;
}

/**
 * Starts a server with one database. `directory`: null for a fresh one that goes with it. `settings`: `name=value`.
 * `home`: the folder of its installation.
 */
export async function startPostgres(
  directory: string | null = null,
  settings: readonly string[] = [],
  home = POSTGRES_HOME,
): Promise<PostgresServer> {
  if (!existsSync(join(home, "bin/postgres"))) throw new Error(POSTGRES_MISSING);
  linkLibraries();
  const folder = makeReachableDirectory("pico-postgres-");
  const data = directory === null ? join(folder, "data") : resolve(directory);
  const runnableHome = isReachable(join(home, "bin/postgres")) ? home : join(folder, "installation");
  const server = new Server(folder, data, await freePort(), settings, runnableHome);
  try {
    if (runnableHome !== home) copyForUnprivilegedUser(home, runnableHome);
    const isFresh = !existsSync(join(data, "PG_VERSION"));
    if (isFresh) await initialize(runnableHome, folder, data);
    await server.resume();
    if (isFresh) await server.createDatabase(POSTGRES_DATABASE);
    return server;
  } catch (error) {
    await server.stop();
    throw error;
  }
}

class Server implements PostgresServer {
  readonly logPath: string;
  #child: Bun.Subprocess | null = null;
  #databaseCount = 0;

  constructor(
    private readonly folder: string,
    readonly dataPath: string,
    readonly port: number,
    private readonly settings: readonly string[],
    private readonly home: string,
  ) {
    this.logPath = join(folder, "log");
  }

  url(database = POSTGRES_DATABASE, parameters = ""): string {
    const credentials = `${POSTGRES_USER}:${encodeURIComponent(POSTGRES_PASSWORD)}`;
    return `postgres://${credentials}@127.0.0.1:${this.port}/${database}${parameters === "" ? "" : `?${parameters}`}`;
  }

  async makeDatabase(): Promise<string> {
    this.#databaseCount += 1;
    const name = `test_${this.#databaseCount}`;
    await this.createDatabase(name);
    return name;
  }

  async createDatabase(name: string): Promise<void> {
    const client = this.client("postgres");
    try {
      await client.unsafe(`CREATE DATABASE ${name}`);
    } finally {
      await client.end();
    }
  }

  client(database = POSTGRES_DATABASE): postgres.Sql {
    return postgres(this.url(database), { max: 1, onnotice: () => {} });
  }

  async halt(signal: "SIGINT" | "SIGKILL"): Promise<void> {
    const child = this.#child;
    if (child === null) return;
    const backends = childrenOf(child.pid);
    child.kill(signal);
    await child.exited;
    // Those of a server that was killed may answer for a moment longer.
    while (backends.some(isRunning)) await Bun.sleep(1);
    this.#child = null;
  }

  async resume(): Promise<void> {
    for (let tries = 1; ; tries++) {
      this.#child = this.#spawn();
      if (await this.#isReady(this.#child)) return;
      // Behind a crash what worked for the server goes a moment later, and none starts beside it.
      if (tries === START_TRIES_MAX) throw new Error(`Postgres did not start: ${readFileSync(this.logPath, "utf8").slice(-2000)}`);
      await Bun.sleep(START_PAUSE_MS);
    }
  }

  async stop(): Promise<void> {
    await this.halt("SIGINT");
    rmSync(this.folder, { recursive: true, force: true });
  }

  #spawn(): Bun.Subprocess {
    const log = openSync(this.logPath, "a");
    const options = [
      "listen_addresses=127.0.0.1",
      "unix_socket_directories=",
      "shared_buffers=16MB",
      "max_connections=100",
      ...this.settings,
    ];
    const words = ["-D", this.dataPath, "-p", String(this.port), ...options.flatMap((option) => ["-c", option])];
    const server = join(this.home, "bin/postgres");
    const child = Bun.spawn([server, ...words], { ...asUnprivileged(), cwd: this.dataPath, stdio: ["ignore", log, log] });
    closeSync(log);
    return child;
  }

  /** False where it ended instead, or takes too long. */
  async #isReady(child: Bun.Subprocess): Promise<boolean> {
    const limitMs = performance.now() + START_MS_MAX;
    while (performance.now() < limitMs && child.exitCode === null && child.signalCode === null) {
      const client = this.client("postgres");
      const answers = await client`SELECT 1`.then(
        () => true,
        () => false,
      );
      await client.end({ timeout: 0 });
      if (answers) return true;
      await Bun.sleep(20);
    }
    return false;
  }
}

async function initialize(home: string, folder: string, data: string): Promise<void> {
  mkdirSync(data, { recursive: true, mode: 0o700 });
  giveToUnprivilegedUser(data);
  if (!isReachable(data)) throw new Error(`Postgres runs as nobody, who cannot reach ${data}; name a directory outside private ones`);
  const passwordPath = join(folder, "password");
  writeFileSync(passwordPath, POSTGRES_PASSWORD);
  giveToUnprivilegedUser(passwordPath);
  const words = ["-D", data, "--auth=scram-sha-256", `--username=${POSTGRES_USER}`, `--pwfile=${passwordPath}`];
  const child = Bun.spawn([join(home, "bin/initdb"), ...words, "--encoding=UTF8", "--locale=C", "--no-sync"], {
    ...asUnprivileged(),
    cwd: data,
    stdio: ["ignore", "pipe", "pipe"],
  });
  const [, errors, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  rmSync(passwordPath);
  if (exitCode !== 0) throw new Error(`initdb failed: ${errors.slice(-2000)}`);
}

/** Who runs the server, and with which variables: nothing of the person who runs the tests. */
function asUnprivileged(): { readonly env: Record<string, string>; readonly uid?: number; readonly gid?: number } {
  const env = { PATH: process.env.PATH ?? "", LC_ALL: "C", TZ: "UTC" };
  return { env, ...UNPRIVILEGED_USER };
}

/** Packages carry no symbolic links; these would be the work of an install script, and none is run. */
function linkLibraries(): void {
  const listPath = join(POSTGRES_HOME, "pg-symlinks.json");
  if (!existsSync(listPath)) return;
  const links = JSON.parse(readFileSync(listPath, "utf8")) as { readonly source: string; readonly target: string }[];
  for (const { source, target } of links) {
    const path = join(dirname(POSTGRES_HOME), target);
    try {
      symlinkSync(relative(dirname(path), join(dirname(POSTGRES_HOME), source)), path);
    } catch (error) {
      // Another process may make them at the same time.
      if (!existsSync(path)) throw error;
    }
  }
}

async function main([verb, directory]: readonly string[]): Promise<number> {
  if (verb !== "serve") {
    console.error("scripts/postgres.ts serve [DIRECTORY]");
    return 2;
  }
  const server = await startPostgres(directory ?? null);
  console.log(`Postgres at 127.0.0.1:${server.port}. A node on it:\n\npico serve --meta-url '${server.url()}'`);
  await new Promise<void>((onSignal) => {
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.once(signal, () => onSignal());
  });
  await server.stop();
  return 0;
}

if (import.meta.main) process.exit(await main(process.argv.slice(2)));

/** Process ids; none where the system has no `/proc`. */
function childrenOf(pid: number): readonly string[] {
  const path = `/proc/${pid}/task/${pid}/children`;
  return existsSync(path) ? readFileSync(path, "utf8").split(" ").filter(Boolean) : [];
}

/** One that has ended and that nobody waited for has no command line. */
function isRunning(pid: string): boolean {
  try {
    return readFileSync(`/proc/${pid}/cmdline`).length > 0;
  } catch {
    return false;
  }
}
