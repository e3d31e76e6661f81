/** Runs a real pgbouncer (Debian's package) in front of Postgres. */
import { copyFileSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import net from "node:net";
import { join } from "node:path";
import { freePort } from "../../scripts/free-port.ts";
import { POSTGRES_PASSWORD, POSTGRES_USER, type PostgresServer } from "../../scripts/postgres.ts";
import { giveToUnprivilegedUser, isReachable, makeReachableDirectory, UNPRIVILEGED_USER } from "../../scripts/unprivileged.ts";

export const PGBOUNCER_PATH = Bun.which("pgbouncer", { PATH: `${process.env.PATH ?? ""}:/usr/sbin` });
export const PGBOUNCER_MISSING = "no pgbouncer: apt-get install pgbouncer";

const START_MS_MAX = 30_000;

export interface Pgbouncer {
  readonly port: number;
  /** Kills it, and starts it on the same port after `downMs`. */
  restart(downMs: number): Promise<void>;
  stop(): Promise<void>;
}

/** `settings` are extra lines for the `[pgbouncer]` section of its configuration. */
export async function startPgbouncer(server: PostgresServer, settings: readonly string[]): Promise<Pgbouncer> {
  if (PGBOUNCER_PATH === null) throw new Error(PGBOUNCER_MISSING);
  const directory = makeReachableDirectory("pico-pgbouncer-");
  const [configPath, usersPath, logPath] = [join(directory, "pgbouncer.ini"), join(directory, "users"), join(directory, "log")];
  const port = await freePort();
  const own = ["listen_addr = 127.0.0.1", `listen_port = ${port}`, "unix_socket_dir =", "auth_type = plain", `auth_file = ${usersPath}`];
  writeFileSync(configPath, `[databases]\n* = host=127.0.0.1 port=${server.port}\n[pgbouncer]\n${[...own, ...settings].join("\n")}\n`);
  writeFileSync(usersPath, `"${POSTGRES_USER}" "${POSTGRES_PASSWORD}"\n`);
  // Like Postgres, pgbouncer refuses to run as root.
  for (const path of [configPath, usersPath]) giveToUnprivilegedUser(path);
  const program = isReachable(PGBOUNCER_PATH) ? PGBOUNCER_PATH : join(directory, "pgbouncer");
  if (program !== PGBOUNCER_PATH) {
    copyFileSync(PGBOUNCER_PATH, program);
    giveToUnprivilegedUser(program);
  }
  const spawn = (): Bun.Subprocess => {
    const log = openSync(logPath, "a");
    return Bun.spawn([program, configPath], {
      cwd: directory,
      env: { PATH: process.env.PATH ?? "" },
      stdio: ["ignore", log, log],
      ...UNPRIVILEGED_USER,
    });
  };
  let child = spawn();
  const stop = async () => {
    child.kill("SIGTERM");
    await child.exited;
    rmSync(directory, { recursive: true, force: true });
  };
  const untilListening = async () => {
    const limitMs = performance.now() + START_MS_MAX;
    while (!(await acceptsConnections(port))) {
      if (performance.now() > limitMs || child.exitCode !== null) {
        const logTail = readFileSync(logPath, "utf8").slice(-2000);
        await stop();
        throw new Error(`pgbouncer did not start: ${logTail}`);
      }
      await Bun.sleep(10);
    }
  };
  const restart = async (downMs: number) => {
    child.kill("SIGKILL");
    await child.exited;
    await Bun.sleep(downMs);
    child = spawn();
    await untilListening();
  };
  await untilListening();
  return { port, restart, stop };
}

function acceptsConnections(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = net.connect(port, "127.0.0.1");
    socket.once("connect", () => resolve(true));
    socket.once("error", () => resolve(false));
    socket.once("connect", () => socket.destroy());
  });
}
