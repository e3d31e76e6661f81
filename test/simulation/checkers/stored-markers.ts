/** Finds the markers in everything that is stored: the bucket, the disks, the files, the temporary files and the database. */
import { findMarkers } from "../../support/marker-search.ts";
import type { Cluster } from "../cluster/cluster.ts";

export interface MarkedPlace {
  readonly kind: "object" | "file" | "temporary file" | "WAL file" | "database";
  readonly key: string;
  readonly markers: ReadonlySet<string>;
}

export class StoredMarkers {
  /** For objects and files, whose bytes never change. */
  readonly #markers = new WeakMap<Uint8Array, ReadonlySet<string>>();

  constructor(private readonly cluster: Cluster) {}

  places(): MarkedPlace[] {
    const { bucket, fileRoot, database, nodes } = this.cluster;
    const places: MarkedPlace[] = [{ kind: "database", key: "of the metadata", markers: findMarkers(database.serialize()) }];
    const add = (kind: MarkedPlace["kind"], key: string, bytes: Uint8Array): void => {
      const markers = this.#markers.get(bytes) ?? findMarkers(bytes);
      this.#markers.set(bytes, markers);
      places.push({ kind, key, markers });
    };
    for (const key of bucket.keys()) add("object", key, bucket.peek(key) ?? new Uint8Array());
    for (const [key, bytes] of fileRoot.files) add("file", key, bytes);
    for (const { key, bytes } of [...bucket.temporaryFiles.abandoned, ...fileRoot.temporaryFiles.abandoned])
      add("temporary file", key, bytes);
    for (const { disk } of nodes) {
      // A power cut brings back what was last synced, including a file whose removal was not.
      for (const [name, inode] of [...disk.entries, ...disk.unsyncedRemovals()]) {
        places.push({
          kind: "WAL file",
          key: `${disk.name}/${name}`,
          markers: findMarkers(inode.cached).union(findMarkers(inode.durable)),
        });
      }
    }
    return places;
  }

  /** The markers that the streams have, in data objects or in a WAL. */
  inStreams(): Set<string> {
    return new Set(this.places().flatMap(({ kind, markers }) => (kind === "object" || kind === "WAL file" ? [...markers] : [])));
  }

  /** Whether the place was written by a create that had timed out, and that an erasure which was requested at this time could not foresee. */
  isLateCopy({ kind, key }: MarkedPlace, requestedMs: number): boolean {
    const { bucket, fileRoot } = this.cluster;
    const store = kind === "object" ? bucket : kind === "file" ? fileRoot : null;
    return store?.lateCreates.isUnforeseen(key, requestedMs) === true;
  }
}
