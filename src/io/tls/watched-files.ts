/**
 * A value that is parsed from files and follows their changes.
 *
 * The files are read by path and compared by content, which also detects a swapped symbolic link, where a file system watch would
 * stay on the old target. A change counts once two polls in a row agree, so that files written one after another are taken
 * together. Files that cannot be read or parsed leave the value as it is.
 */
import { type Clock, sleep } from "../../lib/clock.ts";
import { messageOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { loadNamedFile, type NamedFile } from "../storage/file/named-file.ts";
import type { FileContent } from "./pem.ts";

export const FILE_POLL_MS = 1000;

/** A value that can be replaced while the process runs. */
export interface Renewable<Value> {
  readonly current: Value;
  /** Calls `listener`, which must not throw, after each change of `current`. Returns a function that ends the subscription. */
  subscribe(listener: (value: Value) => void): () => void;
}

export interface WatchedFilesOptions<Name extends string, Value> {
  /** Names the value in log messages. */
  readonly what: string;
  readonly files: Readonly<Record<Name, NamedFile>>;
  /** Throws to reject the contents. `current` is null for the first load. */
  readonly parse: (contents: Readonly<Record<Name, FileContent>>, current: Value | null) => Value;
  readonly clock: Clock;
  readonly log: Pick<Logger, "warn">;
  /** @default loadNamedFile */
  readonly load?: (file: NamedFile) => Promise<Uint8Array>;
}

/** `version` is equal for equal contents, and for equal failures. */
type Reading<Name extends string> = { readonly version: string } & (
  | { readonly contents: Readonly<Record<Name, FileContent>> }
  | { readonly error: unknown }
);

export class WatchedFiles<Name extends string, Value> implements Renewable<Value> {
  readonly #options: WatchedFilesOptions<Name, Value>;
  readonly #listeners = new Set<(value: Value) => void>();
  #current: Value;
  #currentVersion: string;
  #lastSeenVersion: string;
  #rejectedVersion: string | null = null;
  /** Checks run one at a time, so that an older reading never replaces a newer one. */
  #lastCheck: Promise<void> = Promise.resolve();

  private constructor(options: WatchedFilesOptions<Name, Value>, value: Value, version: string) {
    this.#options = options;
    this.#current = value;
    this.#currentVersion = version;
    this.#lastSeenVersion = version;
  }

  /** Rejects if the files cannot be read or parsed. Follows them until `stopping` aborts. */
  static async open<Name extends string, Value>(
    options: WatchedFilesOptions<Name, Value>,
    stopping: AbortSignal,
  ): Promise<WatchedFiles<Name, Value>> {
    const reading = await read(options);
    const watched = new WatchedFiles(options, options.parse(contentsOf(reading), null), reading.version);
    void watched.#poll(stopping);
    return watched;
  }

  get current(): Value {
    return this.#current;
  }

  subscribe(listener: (value: Value) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Takes the files as they are now, and logs a rejection even if it was logged before. */
  reload(): Promise<void> {
    return this.#enqueueCheck(true);
  }

  async #poll(stopping: AbortSignal): Promise<void> {
    while (true) {
      await sleep(this.#options.clock, FILE_POLL_MS, stopping);
      if (stopping.aborted) return;
      await this.#enqueueCheck(false);
    }
  }

  #enqueueCheck(isRequested: boolean): Promise<void> {
    this.#lastCheck = this.#lastCheck.then(() => this.#check(isRequested));
    return this.#lastCheck;
  }

  async #check(isRequested: boolean): Promise<void> {
    const { what, parse, log } = this.#options;
    const reading = await read(this.#options);
    const { version } = reading;
    const isSettled = isRequested || version === this.#lastSeenVersion;
    this.#lastSeenVersion = version;
    if (isRequested || version !== this.#rejectedVersion) this.#rejectedVersion = null;
    if (!isSettled || version === this.#currentVersion) return;
    try {
      // Rejected contents are parsed again at each poll, because a certificate can become valid with time.
      this.#current = parse(contentsOf(reading), this.#current);
    } catch (error) {
      if (this.#rejectedVersion === null)
        log.warn(`cannot reload the ${what}; the previous version stays in use`, { reason: messageOf(error) });
      this.#rejectedVersion = version;
      return;
    }
    this.#currentVersion = version;
    for (const listener of [...this.#listeners]) listener(this.#current);
  }
}

async function read<Name extends string>({
  files,
  load = loadNamedFile,
}: Pick<WatchedFilesOptions<Name, unknown>, "files" | "load">): Promise<Reading<Name>> {
  const entries: [string, FileContent][] = [];
  try {
    for (const [name, file] of Object.entries<NamedFile>(files)) entries.push([name, { file, bytes: await load(file) }]);
  } catch (error) {
    return { version: messageOf(error), error };
  }
  const version = entries.map(([, { bytes }]) => Bun.hash(bytes)).join();
  return { version, contents: Object.fromEntries(entries) as Record<Name, FileContent> };
}

function contentsOf<Name extends string>(reading: Reading<Name>): Readonly<Record<Name, FileContent>> {
  if ("error" in reading) throw reading.error;
  return reading.contents;
}
