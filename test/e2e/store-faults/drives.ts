/** Fails and restores the drives of a MinIO. A failed drive's directory is replaced by a file, so no path under it exists. */
import { renameSync, rmSync, writeFileSync } from "node:fs";
import type { MinioServer } from "../../../scripts/minio.ts";

export class Drives {
  readonly #paths: readonly string[];
  readonly #down = new Set<string>();

  constructor({ drivePaths }: MinioServer) {
    this.#paths = drivePaths;
  }

  /** Fails these drives and restores all others. */
  take(...indexes: readonly number[]): void {
    this.restoreAll();
    for (const index of indexes) {
      const path = this.#paths[index];
      if (path === undefined) throw new Error(`there is no drive ${index}`);
      renameSync(path, `${path}-away`);
      writeFileSync(path, "");
      this.#down.add(path);
    }
  }

  /** Restores all drives, with the contents that they had when they failed. */
  restoreAll(): void {
    for (const path of this.#down) {
      rmSync(path);
      renameSync(`${path}-away`, path);
    }
    this.#down.clear();
  }
}
