/** Reads and writes the CLI's private TOML files. The parser is loaded only if there is a file, to keep startup fast. */
import fs from "node:fs/promises";
import { dirname } from "node:path";
import { errnoOf, isPathMissing } from "../../io/storage/file/errors.ts";
import { messageOf, PicoError } from "../../lib/errors.ts";
import { type Random, randomHex } from "../../lib/random.ts";
import { decodeText } from "../framework/text-file.ts";

export type TomlTable = Readonly<Record<string, unknown>>;

/** A failure that concerns the profiles or the credentials. It exits with 1. */
export function profileError(message: string, cause?: unknown): PicoError {
  return new PicoError("settings", message, { flag: "--profile", isStartup: true }, cause);
}

/** A missing file is an empty table. Errors never quote the file, which may hold tokens. */
export async function readTomlFile(path: string): Promise<TomlTable> {
  let bytes: Uint8Array;
  try {
    bytes = await fs.readFile(path);
  } catch (error) {
    if (isPathMissing(error)) return {};
    // A process that has changed its user often keeps a home directory that it cannot enter. It has no file there.
    if (errnoOf(error) === "EACCES" && !(await isVisible(path))) return {};
    throw profileError(`cannot read ${path}: ${messageOf(error)}; correct that, or set PICO_CONFIG to another file`, error);
  }
  const text = decodeText(bytes);
  if (text === null) throw profileError(`${path} is not UTF-8 text; save it as UTF-8`);
  const { parse, TomlError } = await import("smol-toml");
  try {
    return parse(text);
  } catch (error) {
    if (!(error instanceof TomlError)) throw error;
    const reason = error.message.split("\n")[0]?.replace(/^Invalid TOML document: /, "");
    throw profileError(`${path} is not valid TOML at line ${error.line}, column ${error.column}: ${reason}; correct or remove the line`);
  }
}

/** Replaces the file atomically, with mode 0600. A symbolic link is kept, and its target is replaced. */
export async function writeTomlFile(path: string, table: TomlTable, random: Random): Promise<void> {
  const { stringify } = await import("smol-toml");
  const target = await fs.realpath(path).catch(() => path);
  const temporary = `${target}.${randomHex(random, 8)}.tmp`;
  try {
    await fs.mkdir(dirname(target), { recursive: true, mode: 0o700 });
    await fs.writeFile(temporary, `${stringify(table).trim()}\n`, { flag: "wx", mode: 0o600, flush: true });
    await fs.rename(temporary, target);
  } catch (error) {
    await Promise.allSettled([fs.rm(temporary)]);
    throw profileError(`cannot write ${path}: ${messageOf(error)}; correct that, or set PICO_CONFIG to another file`, error);
  }
}

export function isTable(value: unknown): value is TomlTable {
  return typeof value === "object" && value !== null && !Array.isArray(value) && !(value instanceof Date);
}

function isVisible(path: string): Promise<boolean> {
  return fs.lstat(path).then(
    () => true,
    () => false,
  );
}
