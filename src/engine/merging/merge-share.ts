/**
 * Divides merging among the nodes, so that its capacity grows with the load:
 *
 * - A live node merges the large level 0 objects that it uploaded. They also hold the same streams, so they merge best with each other.
 * - A live node gathers the dedicated objects of the streams that it owns.
 * - The lease holder also does everything else. Each further group of shared objects would add to the objects that a read must search.
 *
 * Shares overlap only while views differ. That wastes work but is safe, because `apply` accepts only the first merge of an object.
 */
import { type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import type { ObjectEntry, RegistrationEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";

export class MergeShare {
  /** An uploaded object is large from `largeBytes` on. */
  constructor(
    private readonly view: View,
    private readonly self: RegistrationName | null,
    private readonly hasLease: boolean,
    private readonly largeBytes: number,
  ) {}

  /** The shared objects that this node merges. */
  *sharedObjects(): Generator<ObjectEntry> {
    for (const entry of this.view.sharedObjects()) {
      const isLargeUpload = entry.summary?.level === 0 && entry.summary.sizeBytes >= this.largeBytes;
      if (this.#isOwn(isLargeUpload ? this.view.registration(entry.preparedBy) : null)) yield entry;
    }
  }

  /** The streams whose dedicated objects this node gathers. */
  *streamIds(): Generator<number> {
    for (const streamId of this.view.streamIdsWithDedicatedObjects()) {
      const stream = this.view.streamById(streamId);
      if (stream !== null && this.#isOwn(this.view.ownerOf(stream)?.owner ?? null)) yield streamId;
    }
  }

  /** Whether work that would go to `node` is this node's. */
  #isOwn(node: RegistrationEntry | null): boolean {
    if (node?.state !== "live") return this.hasLease;
    return this.self !== null && sameRegistration(node.name, this.self);
  }
}
