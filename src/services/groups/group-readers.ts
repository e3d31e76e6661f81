/**
 * Tells queues what this node's groups have yet to read (`readers/reader.ts`).
 *
 * Queues ask about every group every few seconds, and most groups are idle. A group's mark in the view cannot answer, because it may be
 * outdated. So when a group leaves memory, its streams and offsets are kept here, and it is loaded only once while this node owns it.
 */
import { formatRegistration } from "../../domain/identity/registration.ts";
import { liveEntry } from "../../metadata/live-entry.ts";
import { type EventSource, onOwnershipEvent } from "../../metadata/log/ownership-events.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { CoordinatorHost } from "../coordination/coordinator-host.ts";
import { isLossNotice } from "../coordination/history-break.ts";
import type { LocalReader, ReaderKind, ReaderName } from "../readers/reader.ts";
import type { Coordinator } from "./coordinator.ts";
import { groupOfStream, groupStreamName } from "./group-service.ts";

interface IdleGroup {
  readonly reader: LocalReader;
  /** What `#stampOf` returned when the group was loaded. */
  readonly stamp: string;
}

export class GroupReaders implements ReaderKind {
  readonly streamPrefix = groupStreamName("");
  /** By the id of the hidden stream. It stays empty on a node that no queue asks. */
  readonly #idle = new Map<number, IdleGroup>();
  #hasBeenAsked = false;
  #lossCount = 0;

  constructor(
    private readonly metadata: EventSource,
    private readonly host: Pick<CoordinatorHost<Coordinator>, "running" | "find">,
  ) {
    onOwnershipEvent(metadata, (event) => {
      if (event.type === "stream_lost") this.#idle.delete(event.entry.streamId);
      if (event.type === "stream_created" && isLossNotice(event.entry.name)) this.#lossCount += 1;
    });
  }

  nameOf({ name }: StreamEntry): ReaderName {
    return { kind: "group", name: groupOfStream(name) };
  }

  ifKnown({ streamId }: StreamEntry): LocalReader | null {
    this.#hasBeenAsked = true;
    const coordinator = this.host.running.get(streamId);
    if (coordinator !== undefined) return readerOf(coordinator);
    const idle = this.#idle.get(streamId);
    return idle?.stamp === this.#stampOf(streamId) ? idle.reader : null;
  }

  async load({ name }: StreamEntry): Promise<LocalReader | null> {
    const coordinator = await this.host.find(name);
    return coordinator === null ? null : readerOf(coordinator);
  }

  /** Call it for each coordinator before it starts. */
  follow(coordinator: Coordinator): void {
    const { streamId } = coordinator.log;
    const stamp = this.#stampOf(streamId);
    this.#idle.delete(streamId);
    coordinator.ended.addEventListener("abort", () => {
      if (!this.#hasBeenAsked || coordinator.memberCount > 0 || stamp === null || stamp !== this.#stampOf(streamId)) return;
      const reader = readerOf(coordinator);
      this.#idle.set(streamId, { reader, stamp });
      // After a failed write, the memory has offsets that the stream lacks.
      reader.whenDurable().catch(() => this.#idle.delete(streamId));
    });
  }

  /**
   * Returns a text that changes whenever the group's offsets may have changed without a coordinator on this node: if another node has
   * owned the group, or if an accepted loss of data calls for moving them back. Returns null if the group has no owner.
   */
  #stampOf(streamId: number): string | null {
    const { view } = this.metadata;
    const entry = liveEntry(view, streamId);
    const owner = entry === null ? undefined : view.ownerOf(entry)?.owner;
    return owner === undefined ? null : `${formatRegistration(owner.name)} ${entry?.streamEpoch} ${this.#lossCount}`;
  }
}

/** The offsets of an open transaction make the group a reader of their streams. They are not positions yet, because it may abort. */
function readerOf(coordinator: Coordinator): LocalReader {
  const { log } = coordinator;
  const streamNames = [...new Set([...coordinator.streamNames(), ...coordinator.trimmed.topicNames()])];
  const offsets = coordinator.offsets.byStreamId;
  return {
    hasMembers: coordinator.memberCount > 0,
    select: (names) => streamNames.filter((name) => names.has(name)),
    positionIn: (streamId) => offsets.get(streamId)?.position ?? 0,
    whenDurable: () => log.whenDurable(),
  };
}
