/** Reads the streams of a queue wherever they are, with one message for each owner. */
import type { StoredRecord } from "../../engine/records/record.ts";
import { PicoError, unavailable } from "../../lib/errors.ts";
import { MIB } from "../../lib/limits.ts";
import { liveEntry } from "../../metadata/live-entry.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import type { ListenerKind } from "../ownership/router.ts";
import type { Dispatcher } from "../topics/segments/dispatcher.ts";
import type { ReadPart, SegmentPart } from "../topics/segments/messages.ts";

const PAGE_BYTES = MIB;

export interface SourcePage {
  readonly records: readonly StoredRecord[];
  /** Where the next read starts. The offsets before it that have no record are gaps. */
  readonly next: number;
  readonly isUpToDate: boolean;
  /** Nothing will ever follow. */
  readonly isEnd: boolean;
}

interface TailOptions {
  /** Also counts the records in and behind an open transaction. @default false */
  readonly isUncommitted?: boolean;
}

/** Returns the plain stream of this name, or all segments of the topic with parents first. Empty if there is neither. */
export function streamsOf(view: View, name: string): StreamEntry[] {
  const topic = view.topics.byName(name);
  const entries = topic === null ? [view.streamByName(name)] : [...view.topics.segmentsOf(topic.topicId)];
  return entries
    .flatMap((entry) => (entry === null ? [] : (liveEntry(view, entry.streamId) ?? [])))
    .sort((left, right) => (left.segment?.segmentId ?? 0) - (right.segment?.segmentId ?? 0));
}

/** A node need not have both listeners. */
export function listenerOf(view: View, streamId: number): ListenerKind {
  const entry = view.streamById(streamId);
  return entry !== null && view.ownerOf(entry)?.owner.addresses.pico === null ? "durableStreams" : "pico";
}

export class SourceReader {
  constructor(
    private readonly view: View,
    private readonly dispatcher: Pick<Dispatcher, "send">,
  ) {}

  /** Groups the parts, so that an owner that does not respond delays only its own. */
  byOwner<Part extends SegmentPart>(parts: readonly Part[]): Part[][] {
    const ownerOf = ({ streamId }: Part) => {
      const entry = this.view.streamById(streamId);
      return entry === null ? undefined : this.view.ownerOf(entry)?.owner.name.nodeId;
    };
    return [...Map.groupBy(parts, ownerOf).values()];
  }

  /** The parts must have one owner. `recordsMax` is for all of them together. */
  async read(parts: readonly ReadPart[], recordsMax: number): Promise<(SourcePage | PicoError)[]> {
    const request = { parts, recordsMax, bytesMax: PAGE_BYTES, isStrict: false };
    const results = await this.dispatcher.send("read", request, this.#listenerOf(parts));
    return parts.map(({ from }, at) => {
      const result = results[at];
      if (result?.kind !== "done") return result?.kind === "failed" ? result.error : hasChanged();
      const { records, isUpToDate, isClosed, next = from + records.length } = result.value;
      return { records, next, isUpToDate, isEnd: isUpToDate && isClosed };
    });
  }

  /** Reads one page of `[from, to)`, without the records that have been trimmed or deleted. It may also have later ones. */
  async readRange(streamId: number, from: number, to: number): Promise<SourcePage> {
    const start = Math.max(from, liveEntry(this.view, streamId)?.startOffset ?? to);
    if (start >= to) return { records: [], next: to, isUpToDate: false, isEnd: false };
    const [page = hasChanged()] = await this.read([{ streamId, from: start }], to - start);
    if (page instanceof PicoError) throw page;
    if (page.next <= start) throw unavailable(`record ${start} cannot be read yet`);
    return page;
  }

  /** Resolves when any part may have something new, or after `timeoutMs`. The parts must have one owner. */
  async wait(parts: readonly ReadPart[], timeoutMs: number): Promise<void> {
    await this.dispatcher.send("wait", { parts, timeoutMs }, this.#listenerOf(parts));
  }

  /** Returns where each stream ends for readers, or why that is not known. */
  async tails(entries: readonly SegmentPart[], { isUncommitted = false }: TailOptions = {}): Promise<Map<number, number | PicoError>> {
    const tails = new Map<number, number | PicoError>();
    const locate = async (parts: readonly SegmentPart[]): Promise<void> => {
      const results = await this.dispatcher.send("locate", { parts, sinceMs: null, isUncommitted }, this.#listenerOf(parts));
      for (const [at, { streamId }] of parts.entries()) {
        const result = results[at];
        tails.set(streamId, result?.kind === "done" ? result.value.offset : result?.kind === "failed" ? result.error : hasChanged());
      }
    };
    await Promise.all(this.byOwner(entries.map(({ streamId }) => ({ streamId }))).map(locate));
    return tails;
  }

  /** Returns the tails of all streams of a stream or topic, or throws. */
  async requireTails(name: string, options: TailOptions = {}): Promise<Map<number, number>> {
    const tails = new Map<number, number>();
    // The response of a sealed segment's owner may add its children to the view.
    for (let missing = streamsOf(this.view, name); missing.length > 0; ) {
      for (const [streamId, tail] of await this.tails(missing, options)) {
        if (tail instanceof PicoError) throw tail;
        tails.set(streamId, tail);
      }
      missing = streamsOf(this.view, name).filter(({ streamId }) => !tails.has(streamId));
    }
    return tails;
  }

  #listenerOf([first]: readonly SegmentPart[]): ListenerKind {
    return listenerOf(this.view, first?.streamId ?? 0);
  }
}

function hasChanged(): PicoError {
  return unavailable("the stream has just been moved or trimmed");
}
