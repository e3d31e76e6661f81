/**
 * Searches everything that is stored for the markers of records that are "gone": the bucket, the disks, the files, the temporary files and
 * the database.
 *
 * A create that is still on its way can bring back a key that the store has already deleted. Such a copy is allowed at first, but not once
 * the nodes have had time for their second delete.
 */
import { streamDirectory } from "../../../src/services/export/formats/paths.ts";
import { findMarkers } from "../../support/marker-search.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { describeRecord, type ErasureModel, type MarkedRecord } from "../model/erasures/erasure-model.ts";
import { ERASED_FORK, ERASED_STREAM } from "../scenario/erasure-options.ts";
import type { World } from "../world/world.ts";

interface Place {
  readonly where: string;
  readonly markers: ReadonlySet<string>;
  /** It was written by a create that arrived after its caller had given up. */
  readonly isLate: boolean;
}

export class ErasedBytesChecker {
  /** For objects and files, whose bytes never change. */
  readonly #markers = new WeakMap<Uint8Array, ReadonlySet<string>>();

  constructor(
    private readonly world: World,
    private readonly cluster: Cluster,
    private readonly model: ErasureModel,
  ) {}

  /** Call it as soon as an erasure of this name is "gone". */
  checkGone(name: string): void {
    const copy = this.#findCopy((record, { isLate }) => record.name === name && !isLate);
    this.world.check(copy === null, () => `${copy}`);
  }

  /** Describes any copy of a record that is "gone", even a late one. Returns null if there is none. */
  findAnyCopy(): string | null {
    return this.#findCopy(() => true);
  }

  /** Checks the search itself. It would prove nothing if it could not find the records that are still there. */
  checkFinds(records: readonly MarkedRecord[]): void {
    const found = new Set(this.#places().flatMap(({ where, markers }) => (where.startsWith("the file ") ? [] : [...markers])));
    for (const record of records) this.world.check(found.has(record.marker), () => `the search does not find ${describeRecord(record)}`);
  }

  #findCopy(isWanted: (record: MarkedRecord, place: Place) => boolean): string | null {
    for (const place of this.#places()) {
      for (const marker of place.markers) {
        const record = this.model.record(marker);
        if (!isWanted(record, place) || !this.model.isGone(record) || isUnreached(record, place)) continue;
        return `${place.where} has ${describeRecord(record)}, which is gone`;
      }
    }
    return null;
  }

  #places(): Place[] {
    const { bucket, fileRoot, database, nodes } = this.cluster;
    const places: Place[] = [{ where: "the database", markers: findMarkers(database.serialize()), isLate: false }];
    const addFile = (where: string, bytes: Uint8Array, isLate = false): void => {
      const markers = this.#markers.get(bytes) ?? findMarkers(bytes);
      this.#markers.set(bytes, markers);
      places.push({ where, markers, isLate });
    };
    for (const key of bucket.keys()) addFile(`the object ${key}`, bucket.peek(key) ?? new Uint8Array(), bucket.lateKeys.has(key));
    for (const [key, bytes] of fileRoot.files) addFile(`the file ${key}`, bytes, fileRoot.lateKeys.has(key));
    for (const { key, bytes } of [...bucket.temporaryFiles.abandoned, ...fileRoot.temporaryFiles.abandoned]) {
      addFile(`the temporary file for ${key}`, bytes);
    }
    for (const { disk } of nodes) {
      // A power cut brings back what was last synced, including a file whose removal was not.
      for (const [name, inode] of [...disk.entries, ...disk.durableEntries]) {
        const markers = findMarkers(inode.cached).union(findMarkers(inode.durable));
        places.push({ where: `the WAL file ${name} of ${disk.name}`, markers, isLate: false });
      }
    }
    return places;
  }
}

/** The status of a stream's erasure lists the tables of its forks. */
function isUnreached({ name }: MarkedRecord, { where }: Place): boolean {
  return name === ERASED_STREAM && where.includes(`/${streamDirectory(ERASED_FORK)}/`);
}
