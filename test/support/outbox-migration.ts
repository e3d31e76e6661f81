/** An application's database, with the tables that `pico outbox sql` prints and a role that has only the rights that it names. */
import type { Sql } from "postgres";
import type { PostgresServer } from "../../scripts/postgres.ts";
import { runProgram } from "../../src/cli/program.ts";
import type { Settings } from "../../src/node/config/settings.ts";
import { FakeProcess } from "../cli/fake-process.ts";
import { settingsOf } from "../deploy/launch.ts";

export const PASSWORD = "never-show-this";

export interface Application extends AsyncDisposable {
  /** A superuser's connection. */
  readonly sql: Sql;
  /** The node's role, which has the name of the database. */
  readonly role: string;
  /** As `pico` shows it. */
  readonly location: string;
  /** For `pico serve`. They allow the streams under `/app/`. */
  readonly flags: readonly string[];
  readonly outbox: Settings["outbox"];
}

/** `databaseOptions` are those of `CREATE DATABASE`. */
export async function createApplication(server: PostgresServer, databaseOptions?: string): Promise<Application> {
  const role = await server.makeDatabase();
  if (databaseOptions !== undefined) {
    const admin = server.client();
    await admin.unsafe(`DROP DATABASE ${role}`);
    await admin.unsafe(`CREATE DATABASE ${role} ${databaseOptions}`);
    await admin.end();
  }
  const sql = server.client(role);
  const { output: migration } = await pico(["outbox", "sql"]);
  const grant = /^-- (GRANT .* TO) pico$/m.exec(migration)?.[1];
  await sql.unsafe(`${migration} CREATE USER ${role} PASSWORD '${PASSWORD}'; ${grant} ${role}`);
  const address = `127.0.0.1:${server.port}/${role}`;
  const flags = ["--outbox", `postgres://${role}:${PASSWORD}@${address}?connect_timeout=30`, "--outbox-allow", "/app/"];
  const { outbox } = await settingsOf(["serve", ...flags], {});
  return { sql, role, location: `postgres://${address}`, flags, outbox, [Symbol.asyncDispose]: () => sql.end() };
}

/** Runs a command in this process. */
export async function pico(words: readonly string[]): Promise<{ exitCode: number; output: string; errors: string }> {
  const self = new FakeProcess();
  const exitCode = await runProgram(words, self);
  return { exitCode, output: self.outputText, errors: self.errorText };
}
