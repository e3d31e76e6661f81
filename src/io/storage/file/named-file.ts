/** Reads the small files that flags name, such as tokens, keys and certificates. No error repeats a file's content. */
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { PicoError } from "../../../lib/errors.ts";
import { errnoOf } from "./errors.ts";

/** A file that a flag or variable names. */
export interface NamedFile {
  /** Absolute. */
  readonly path: string;
  /** The flag or variable, for error messages. */
  readonly origin: string;
}

const READ_PROBLEMS: Readonly<Record<string, string>> = {
  ENOENT: "does not exist; check the path",
  ENOTDIR: "does not exist; check the path",
  EISDIR: "is a directory; name a file in it",
  EACCES: "cannot be read: permission denied; let the user that runs pico read it",
};

export function invalidFile({ path, origin }: NamedFile, problem: string): PicoError {
  return new PicoError("settings", `${origin} ${JSON.stringify(path)} ${problem}`, { flag: origin, isStartup: true });
}

/** Throws `settings`. */
export function readNamedFile(file: NamedFile): Uint8Array {
  try {
    return readFileSync(file.path);
  } catch (error) {
    throw unreadableFile(file, error);
  }
}

/** Like `readNamedFile`, for a running node, which must not block on a slow file system. */
export function loadNamedFile(file: NamedFile): Promise<Uint8Array> {
  return readFile(file.path).catch((error: unknown) => {
    throw unreadableFile(file, error);
  });
}

function unreadableFile(file: NamedFile, error: unknown): PicoError {
  const code = errnoOf(error) ?? "unknown error";
  return invalidFile(file, READ_PROBLEMS[code] ?? `cannot be read (${code})`);
}
