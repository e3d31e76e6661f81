/**
 * Reads of what is in data objects, on any node, whoever owns the stream and whether it lives: history stays available
 * while an owner is replaced. What the owner has in its WAL only is not shown, so a page ends at the committed tail,
 * which never goes back.
 *
 * Needs no ownership, proposes nothing, and renews no TTL.
 */
import type { Engine } from "../../engine/engine.ts";
import { unavailable } from "../../lib/errors.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import { resolvePosition } from "../sessions/read-position.ts";
import { gone, notFound } from "../sessions/session-table.ts";
import type { CommittedService, ReadPage, ReadRequest, StreamInfo } from "../stream-service.ts";

/** How far a stream is in data objects. */
interface CommittedTail {
  readonly nextOffset: number;
  readonly isClosed: boolean;
}

export class CommittedReads implements CommittedService {
  constructor(
    private readonly metadata: Metadata,
    private readonly engine: Pick<Engine, "committedTailState" | "read">,
  ) {}

  async head(name: string): Promise<StreamInfo> {
    const entry = await this.#find(name);
    return infoOf(entry, await this.#tailOf(entry));
  }

  async read({ name, from: position, recordsMax, bytesMax }: ReadRequest): Promise<ReadPage> {
    const entry = await this.#find(name);
    const tail = await this.#tailOf(entry);
    if (typeof position === "number" && position > tail.nextOffset) {
      throw unavailable(`offset ${position} of stream ${name} is not in the store yet, which ends at ${tail.nextOffset}`);
    }
    const from = resolvePosition(position, entry.startOffset, tail.nextOffset);
    const built = await this.engine.read(entry, { from, end: tail.nextOffset, recordsMax, bytesMax });
    const isUpToDate = built.next >= tail.nextOffset;
    return {
      info: infoOf(entry, tail),
      from,
      next: built.next,
      slices: built.slices,
      sizeBytes: bytesMax - built.bytesLeft,
      isUpToDate,
      isEnd: isUpToDate && tail.isClosed,
    };
  }

  async #find(name: string): Promise<StreamEntry> {
    let entry = this.metadata.view.streamByName(name);
    // Another node may have made it since.
    if (entry === null || entry.isDeleted || this.#isPast(entry)) {
      await this.metadata.catchUp();
      entry = this.metadata.view.streamByName(name);
    }
    if (entry === null || this.#isPast(entry)) throw notFound(name);
    if (entry.isDeleted) throw gone(name);
    return entry;
  }

  /** A sliding life is its owner's to judge. */
  #isPast({ settings: { expiresAtMs } }: StreamEntry): boolean {
    return expiresAtMs !== null && this.metadata.isDatabaseClockSteady && this.metadata.databaseNowMs() >= expiresAtMs;
  }

  /** Never below the trim point, which may be above all that is uploaded. */
  async #tailOf(entry: StreamEntry): Promise<CommittedTail> {
    const { nextOffset, isClosed } = await this.#uploadedOf(entry);
    return { nextOffset: Math.max(nextOffset, entry.startOffset), isClosed };
  }

  /** Where nothing of a fork is uploaded, what it shares of its source may not be either, whatever the source has trimmed since. */
  async #uploadedOf({ streamId, fork }: StreamEntry): Promise<CommittedTail> {
    const stored = await this.engine.committedTailState(streamId);
    const ownTail = stored?.nextOffset ?? fork?.offset ?? 0;
    const source = stored === null && fork !== null ? this.metadata.view.streamById(fork.sourceId) : null;
    const nextOffset = source === null ? ownTail : Math.min(ownTail, (await this.#uploadedOf(source)).nextOffset);
    // A stream that was created closed is so in the metadata before its records are uploaded.
    return { nextOffset, isClosed: stored?.isClosed ?? false };
  }
}

function infoOf(entry: StreamEntry, { nextOffset, isClosed }: CommittedTail): StreamInfo {
  const { streamId, name, settings, startOffset, fork } = entry;
  return { streamId, name, settings, startOffset, nextOffset, isClosed, fork };
}
