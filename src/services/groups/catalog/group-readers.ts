/**
 * Tells queues what this node's groups have yet to read (`readers/reader.ts`).
 *
 * Queues ask about every group every few seconds, and most groups are idle. A group's mark in the view cannot answer, because it may be
 * outdated. So when a group leaves memory, its streams and offsets are kept here, and it is loaded only once while this node owns it.
 */
import { formatRegistration } from "../../../domain/identity/registration.ts";
import type { Clock } from "../../../lib/clock.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { onOwnershipEvent } from "../../../metadata/log/ownership-events.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { CoordinatorHost } from "../../coordination/coordinator-host.ts";
import { isLossNotice } from "../../coordination/history-break.ts";
import type { LocalReader, ReaderKind, ReaderName } from "../../readers/reader.ts";
import type { Coordinator } from "../coordinator/coordinator.ts";
import { groupOfStream, groupStreamName } from "../core/group-service.ts";
import { lastUseOf } from "./directory.ts";

export interface GroupReadersDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
}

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
    private readonly deps: GroupReadersDeps,
    private readonly host: Pick<CoordinatorHost<Coordinator>, "running" | "find">,
  ) {
    onOwnershipEvent(deps.metadata, (event) => {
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
    if (coordinator !== undefined) return readerOf(this.deps, coordinator);
    const idle = this.#idle.get(streamId);
    return idle?.stamp === this.#stampOf(streamId) ? idle.reader : null;
  }

  async load({ name }: StreamEntry): Promise<LocalReader | null> {
    const coordinator = await this.host.find(name);
    return coordinator === null ? null : readerOf(this.deps, coordinator);
  }

  /** Call it for each coordinator before it starts. */
  follow(coordinator: Coordinator): void {
    const { streamId } = coordinator.log;
    const stamp = this.#stampOf(streamId);
    this.#idle.delete(streamId);
    coordinator.ended.addEventListener("abort", () => {
      if (!this.#hasBeenAsked || coordinator.memberCount > 0 || stamp === null || stamp !== this.#stampOf(streamId)) return;
      const reader = readerOf(this.deps, coordinator);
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
    const { view } = this.deps.metadata;
    const entry = liveEntry(view, streamId);
    const owner = entry === null ? undefined : view.ownerOf(entry)?.owner;
    return owner === undefined ? null : `${formatRegistration(owner.name)} ${entry?.streamEpoch} ${this.#lossCount}`;
  }
}

/** The offsets of an open transaction make the group a reader of their streams. They are not positions yet, because it may abort. */
function readerOf(deps: GroupReadersDeps, coordinator: Coordinator): LocalReader {
  const { view } = deps.metadata;
  const { log, memberCount } = coordinator;
  const topicNames = coordinator.trimmed.topicNames();
  const currentNames = new Set([...coordinator.streamNames(), ...topicNames]);
  const offsets = coordinator.offsets.byStreamId;
  const pendingIds = coordinator.pending.offsets().map(([streamId]) => streamId);
  const activeAtMs = lastUseOf(deps, coordinator);
  // For a former name, the group's later work on other streams does not count. So a queue that has passed it over does not wait again.
  const activeAtByName = coordinator.former.lastSubscribedAt(activeAtMs);
  for (const name of currentNames) activeAtByName.set(name, activeAtMs);
  const activeAtMsIn = (name: string): number => activeAtByName.get(name) ?? 0;
  // A group remembers its subscriptions by name. A stream that has got such a name since the group last used it is not one of its own.
  const hasSeen = (name: string): boolean => {
    const createdAtMs = (view.topics.byName(name) ?? view.streamByName(name))?.createdAtMs ?? 0;
    if ((memberCount > 0 && currentNames.has(name)) || createdAtMs <= activeAtMsIn(name)) return true;
    // The two times come from different clocks, so an offset overrules them.
    return streamsOf(view, name).some(({ streamId }) => offsets.has(streamId) || pendingIds.includes(streamId));
  };
  return {
    activeAtMsIn,
    select: (names) => [...activeAtByName.keys()].filter((name) => names.has(name) && hasSeen(name)),
    positionIn: (streamId) => offsets.get(streamId)?.position ?? 0,
    whenDurable: () => log.whenDurable(),
  };
}
