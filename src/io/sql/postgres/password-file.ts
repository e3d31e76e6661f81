/** Reads libpq's password file. Each line is `host:port:database:user:password`, where `*` matches anything and `\` escapes. */
import fs from "node:fs";
import { decodeSavedText } from "../../../lib/encoding/saved-text.ts";
import { messageOf, PicoError } from "../../../lib/errors.ts";
import { isSocketDirectory, type PostgresConfig, type PostgresHost } from "./config.ts";

const FIELD = String.raw`((?:\\.|[^\\:])*)`;
const LINE = new RegExp(`^(?!#)${Array(5).fill(FIELD).join(":")}`);

/** Reads the file each time, so that new connections use a rotated password. Throws `database_failed` if a required file is unreadable. */
export function findPassword(config: PostgresConfig, { host, port }: PostgresHost): string | null {
  const { password, passwordFile, database, user } = config;
  if (password !== null || passwordFile === undefined) return password;
  const wanted = [isSocketDirectory(host) ? [host, "localhost"] : [host], [String(port)], [database], [user]];
  for (const line of readLines(passwordFile)) {
    const fields = LINE.exec(line)?.slice(1);
    if (fields === undefined) continue;
    const values = fields.map((field) => field.replace(/\\(.)/g, "$1"));
    if (wanted.every((names, at) => fields[at] === "*" || names.includes(values[at] ?? ""))) return values[4] ?? null;
  }
  return null;
}

function readLines({ path, isRequired }: NonNullable<PostgresConfig["passwordFile"]>): readonly string[] {
  try {
    return decodeSavedText(fs.readFileSync(path)).split(/\r?\n/);
  } catch (error) {
    if (!isRequired) return [];
    throw new PicoError("database_failed", `cannot read the passfile of the database: ${messageOf(error)}`, { path }, error);
  }
}
