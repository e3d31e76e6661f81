/**
 * Searches everything that is stored for the markers of records that are "gone": the bucket, the disks, the files, the temporary files and
 * the database.
 *
 * A create that has timed out can still arrive, after the nodes have deleted its key or looked for it. Such a copy is allowed at first, but
 * not once they have had time for a second delete.
 */
import { streamDirectory } from "../../../src/services/export/formats/paths.ts";
import { findMarkers } from "../../support/marker-search.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { covers, describeRecord, type ErasureModel, type ErasureRequest, type MarkedRecord } from "../model/erasures/erasure-model.ts";
import { ERASED_FORK, ERASED_STREAM } from "../scenario/erasure-options.ts";
import type { World } from "../world/world.ts";

interface Place {
  readonly kind: "object" | "file" | "temporary file" | "WAL file" | "database";
  readonly key: string;
  readonly markers: ReadonlySet<string>;
}

export class ErasedBytesChecker {
  /** For objects and files, whose bytes never change. */
  readonly #markers = new WeakMap<Uint8Array, ReadonlySet<string>>();

  constructor(
    private readonly world: World,
    private readonly cluster: Cluster,
    private readonly model: ErasureModel,
  ) {}

  /** Call it as soon as the erasure is "gone". */
  checkGone(request: ErasureRequest): void {
    const { bucket, fileRoot } = this.cluster;
    for (const [place, record] of this.#copies()) {
      if (!covers(request, record)) continue;
      const store = place.kind === "object" ? bucket : place.kind === "file" ? fileRoot : null;
      this.world.check(store?.lateCreates.isUnforeseen(place.key, request.requestedMs) === true, () => describeCopy(place, record));
      this.world.trace.count("late copy of a record that is gone");
    }
  }

  /** Describes any copy of a record that is "gone", even a late one. Returns null if there is none. */
  findAnyCopy(): string | null {
    const [copy] = this.#copies();
    return copy === undefined ? null : describeCopy(...copy);
  }

  /** Checks the search itself. It would prove nothing if it could not find the records that are still there. */
  checkFinds(records: readonly MarkedRecord[]): void {
    const found = new Set(this.#places().flatMap(({ kind, markers }) => (kind === "object" || kind === "WAL file" ? [...markers] : [])));
    for (const record of records) this.world.check(found.has(record.marker), () => `the search does not find ${describeRecord(record)}`);
  }

  *#copies(): Generator<[Place, MarkedRecord]> {
    for (const place of this.#places()) {
      for (const marker of place.markers) {
        const record = this.model.record(marker);
        if (this.model.isGone(record) && !isUnreached(place, record)) yield [place, record];
      }
    }
  }

  #places(): Place[] {
    const { bucket, fileRoot, database, nodes } = this.cluster;
    const places: Place[] = [{ kind: "database", key: "of the metadata", markers: findMarkers(database.serialize()) }];
    const add = (kind: Place["kind"], key: string, bytes: Uint8Array): void => {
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
}

/** The status of a stream's erasure lists the tables of its forks, and the dead letters of its queues. */
function isUnreached({ key }: Place, { name, isRejected }: MarkedRecord): boolean {
  return isRejected || (name === ERASED_STREAM && key.includes(`/${streamDirectory(ERASED_FORK)}/`));
}

function describeCopy({ kind, key }: Place, record: MarkedRecord): string {
  return `the ${kind} ${key} has ${describeRecord(record)}, which is gone`;
}
