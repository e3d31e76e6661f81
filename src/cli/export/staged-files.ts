/**
 * The files of one export. They are written in a hidden directory, and appear under their names only when all are complete and synced.
 * No file is open between two writes, because a topic can have more partitions than a process has file descriptors.
 */
import fs from "node:fs/promises";
import { dirname, join } from "node:path";
import { EXPORT_MODES } from "../../io/file-modes.ts";
import { durableMkdir, syncDirectory } from "../../io/storage/file/durable-mkdir.ts";
import { errnoOf } from "../../io/storage/file/errors.ts";
import { statPath } from "../../io/storage/file/path-info.ts";
import { isPicoError, messageOf, PicoError } from "../../lib/errors.ts";
import { type Random, randomHex } from "../../lib/random.ts";

/** What link(2) returns on a file system without hard links, such as exFAT. */
const NO_HARD_LINKS = ["EPERM", "ENOTSUP", "EOPNOTSUPP", "ENOSYS"];

export interface StagedFile {
  /** The final path, relative to the root. */
  readonly path: string;
  append(bytes: Uint8Array): Promise<void>;
}

export class StagedFiles implements AsyncDisposable {
  readonly #root: string;
  readonly #directory: string;
  readonly #files: { readonly staged: string; readonly target: string }[] = [];

  constructor(root: string, random: Random) {
    this.#root = root;
    this.#directory = join(root, `.pico-export-${randomHex(random, 8)}`);
  }

  /** Throws `conflict` if the file exists. */
  async create(path: string): Promise<StagedFile> {
    const target = join(this.#root, path);
    if ((await statPath(target)) !== null) throw fileExists(target);
    if (this.#files.length === 0) await this.#write(() => durableMkdir(this.#directory, EXPORT_MODES.directory));
    const staged = join(this.#directory, `${this.#files.length}.partial`);
    this.#files.push({ staged, target });
    return { path, append: (bytes) => this.#write(() => fs.appendFile(staged, bytes)) };
  }

  /** Makes every file visible. If one fails, those before it are removed again. */
  async publish(): Promise<void> {
    const published: string[] = [];
    try {
      await this.#write(async () => {
        for (const { staged } of this.#files) {
          await using handle = await fs.open(staged, "r+");
          await handle.sync();
        }
        const directories = new Set(this.#files.map(({ target }) => dirname(target)));
        for (const directory of directories) await durableMkdir(directory, EXPORT_MODES.directory);
        for (const { staged, target } of this.#files) {
          await linkNew(staged, target);
          published.push(target);
        }
        for (const directory of directories) await syncDirectory(directory);
      });
    } catch (error) {
      await Promise.allSettled(published.map((target) => fs.unlink(target)));
      throw error;
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // The directory is hidden and harmless, and an error here would replace the one that ended the export.
    await fs.rm(this.#directory, { recursive: true, force: true }).catch(() => undefined);
  }

  async #write(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (isPicoError(error)) throw error;
      const remedy = "check its permissions and free space, or choose another --output";
      throw new PicoError("storage_failed", `cannot write to ${this.#root}: ${messageOf(error)}; ${remedy}`, { path: this.#root }, error);
    }
  }
}

/** Unlike a rename, a link fails if the target exists, even if another process has just created it. */
async function linkNew(staged: string, target: string): Promise<void> {
  try {
    await fs.link(staged, target);
  } catch (error) {
    const errno = errnoOf(error) ?? "";
    if (errno === "EEXIST") throw fileExists(target);
    if (!NO_HARD_LINKS.includes(errno)) throw error;
    if ((await statPath(target)) !== null) throw fileExists(target);
    await fs.rename(staged, target);
  }
}

function fileExists(path: string): PicoError {
  const remedy = "remove it, choose another --output, or start after the earlier export with --from or --position";
  return new PicoError("conflict", `${path} already exists, so nothing was exported; ${remedy}`, { path });
}
