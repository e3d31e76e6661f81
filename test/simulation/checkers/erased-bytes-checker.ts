/**
 * Searches everything that is stored for the markers of records that are "gone": the bucket, the disks, the files, the temporary files and
 * the database.
 *
 * A create that has timed out can still arrive, after the nodes have deleted its key or looked for it. Such a copy is allowed at first, but
 * not once they have had time for a second delete.
 */
import { streamDirectory } from "../../../src/services/export/formats/paths.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { covers, describeRecord, type ErasureModel, type ErasureRequest, type MarkedRecord } from "../model/erasures/erasure-model.ts";
import { ERASED_FORK, ERASED_STREAM } from "../scenario/erasure-options.ts";
import type { World } from "../world/world.ts";
import { type MarkedPlace, StoredMarkers } from "./stored-markers.ts";

export class ErasedBytesChecker {
  readonly #stored: StoredMarkers;

  constructor(
    private readonly world: World,
    cluster: Cluster,
    private readonly model: ErasureModel,
  ) {
    this.#stored = new StoredMarkers(cluster);
  }

  /** Call it as soon as the erasure is "gone". */
  checkGone(request: ErasureRequest): void {
    for (const [place, record] of this.#copies()) {
      if (!covers(request, record)) continue;
      this.world.check(this.#stored.isLateCopy(place, request.requestedMs), () => describeCopy(place, record));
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
    const found = this.#stored.inStreams();
    for (const record of records) this.world.check(found.has(record.marker), () => `the search does not find ${describeRecord(record)}`);
  }

  *#copies(): Generator<[MarkedPlace, MarkedRecord]> {
    for (const place of this.#stored.places()) {
      for (const marker of place.markers) {
        const record = this.model.record(marker);
        if (this.model.isGone(record) && !isUnreached(place, record)) yield [place, record];
      }
    }
  }
}

/** The status of a stream's erasure lists the tables of its forks, and the dead letters of its queues. */
function isUnreached({ key }: MarkedPlace, { name, isRejected }: MarkedRecord): boolean {
  return isRejected || (name === ERASED_STREAM && key.includes(`/${streamDirectory(ERASED_FORK)}/`));
}

function describeCopy({ kind, key }: MarkedPlace, record: MarkedRecord): string {
  return `the ${kind} ${key} has ${describeRecord(record)}, which is gone`;
}
