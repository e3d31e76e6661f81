/** Checks that no response has a marker of a job once its erasure is "unreadable", and that no store has one once it is "gone". */
import { KEPT_REMAINS } from "../../../src/services/erasure/unreached.ts";
import { findMarkers } from "../../support/marker-search.ts";
import { covers, describeMarker, type JobErasure, type JobModel } from "../model/erasures/job-model.ts";
import type { World } from "../world/world.ts";
import type { StoreChecker } from "./store-checker.ts";
import type { StoredMarkers } from "./stored-markers.ts";

export class ErasedJobsChecker {
  constructor(
    private readonly world: World,
    private readonly model: JobModel,
    private readonly stored: StoredMarkers,
    private readonly store: StoreChecker,
  ) {}

  sawResponse(what: string, sentMs: number, response: unknown): void {
    for (const text of markersIn(response)) {
      const marker = this.model.marker(text);
      this.world.check(!this.model.isUnreadable(marker, sentMs), () => `${what} returned ${describeMarker(marker)}, which is unreadable`);
    }
  }

  sawSharedLetters(sentMs: number, response: unknown): void {
    for (const text of markersIn(response)) {
      const marker = this.model.marker(text);
      const describe = (): string => `the shared dead letters have ${describeMarker(marker)}, whose letter is unreadable`;
      this.world.check(!this.model.isLetterUnreadable(marker, sentMs), describe);
    }
  }

  /** Checks every erasure that is gone, so it also finds what a late worker or a restore has brought back. */
  checkStores(): void {
    const { world, model, stored, store } = this;
    for (const place of stored.places()) {
      for (const text of place.markers) {
        const marker = model.marker(text);
        if (!model.isGone(marker)) continue;
        if (place.kind === "object" && store.isKeptOrphanOfRestore(place.key) && !model.isGoneFrom(marker, KEPT_REMAINS)) {
          world.trace.count("kept orphan with a record that is gone");
          continue;
        }
        const isLate = (erasure: JobErasure): boolean => covers(erasure, marker.job) && stored.isLateCopy(place, erasure.requestedMs);
        world.check(model.erasures.some(isLate), () => `the ${place.kind} ${place.key} has ${describeMarker(marker)}, which is gone`);
        world.trace.count("late copy of a record that is gone");
      }
    }
  }
}

/** Returns the markers in any text or bytes of a response. */
export function markersIn(value: unknown): Set<string> {
  if (typeof value === "string") return findMarkers(Buffer.from(value));
  if (value instanceof Uint8Array) return findMarkers(value);
  if (typeof value !== "object" || value === null) return new Set();
  return new Set(Object.values(value).flatMap((member) => [...markersIn(member)]));
}
