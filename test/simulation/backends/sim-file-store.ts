/** Where the nodes export files: one directory that all of them share, which each process reaches through its own `ServiceLink`. */

import { verifiedChunks } from "../../../src/io/storage/chunks.ts";
import type { Digest } from "../../../src/io/storage/object-store.ts";
import { concatBytes } from "../../../src/lib/bytes.ts";
import type { FileStore } from "../../../src/services/export/file-service.ts";
import type { ServiceLink } from "./service-link.ts";

export class SimFileRoot {
  readonly sizes = new Map<string, number>();
  /** Called after a file is created. */
  onCreate: (key: string, bytes: Uint8Array) => void = () => {};
}

export class SimFileStore implements FileStore {
  readonly description = "sim://files";

  constructor(
    private readonly root: SimFileRoot,
    private readonly link: ServiceLink,
  ) {}

  async createStreamed(key: string, chunks: AsyncIterable<Uint8Array>, digest: Digest): Promise<"created" | "exists"> {
    const bytes = concatBytes(await Array.fromAsync(verifiedChunks(chunks, digest)));
    return this.link.call(`create ${key}`, "write", () => {
      if (this.root.sizes.has(key)) return "exists";
      this.root.sizes.set(key, bytes.length);
      this.root.onCreate(key, bytes);
      return "created";
    });
  }

  size(key: string): Promise<number | null> {
    return this.link.call(`size ${key}`, "read", () => this.root.sizes.get(key) ?? null);
  }
}
