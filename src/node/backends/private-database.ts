/** Restricts a SQLite database to its owner, whichever mode it had. With auth, read access to it is enough to create a root token. */
import fs from "node:fs/promises";
import { PRIVATE_MODES } from "../../io/file-modes.ts";
import { isPathMissing } from "../../io/storage/file/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";

/** SQLite gives the files that it adds later the mode of the database. A failure is only logged, as some file systems have no modes. */
export async function makeDatabasePrivate(path: string, log: Pick<Logger, "warn">): Promise<void> {
  for (const file of [path, `${path}-wal`, `${path}-shm`]) {
    await fs.chmod(file, PRIVATE_MODES.file).catch((error: unknown) => {
      if (!isPathMissing(error)) log.warn("cannot make the database private; keep other users from reading it", { path: file, error });
    });
  }
}
