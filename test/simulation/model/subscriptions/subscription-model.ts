/**
 * The model of what one subscription has promised its workers.
 *
 * Invariants:
 * - A cursor is at least what was confirmed or shown before, and at most what workers acknowledged, the trim point, or where it began.
 * - A generation has one wake, generations never go back, and no ack is accepted once a newer wake was handed out.
 * - A segment is pending only after its ancestors are acknowledged or trimmed to their ends.
 */
import type { Command } from "../../../../src/metadata/commands/command.ts";
import type { KnownLink, Wake } from "../../cluster/watch-wakes.ts";
import type { World } from "../../world/world.ts";
import type { UnitCatalog } from "../groups/unit-catalog.ts";
import type { SegmentModel } from "../topics/segment-model.ts";
import { RisingValue } from "./rising-value.ts";

interface Cursor {
  /** The stored cursor is at least this. */
  floor: RisingValue;
  /** The highest position that may be stored: where the link began, or what a worker has acknowledged. */
  ceiling: number;
  /** The highest trim point that the command log has had. A restore may lose a trim. */
  trimPoint: number;
}

export class SubscriptionModel {
  /** The streams and topics whose link is confirmed. Until then, it is unknown where their cursors began. */
  readonly #linkedNames = new Set<string>();
  /** By stream id. */
  readonly #cursors = new Map<number, Cursor>();
  readonly #wakeIds = new Map<number, string>();
  readonly #generation = new RisingValue();

  constructor(
    private readonly world: World,
    private readonly catalog: UnitCatalog,
    readonly label: string,
  ) {}

  noteApplied(command: Command): void {
    if (command.type === "trim_stream" || command.type === "trim_for_retention") {
      const cursor = this.#cursor(command.streamId);
      cursor.trimPoint = Math.max(cursor.trimPoint, command.startOffset);
    }
    // The cursor may be dropped now, even if a restore brings the stream back.
    if (command.type === "expire_stream") this.#cursor(command.streamId).floor = new RisingValue();
  }

  /** Call it before the first request that links the names. Pass the links of a later description to the function that it returns. */
  beginLink(names: readonly string[]): (links: readonly KnownLink[]) => void {
    const { catalog, world } = this;
    for (const streamId of names.flatMap((name) => catalog.unitsOf(name)))
      this.#cursor(streamId).floor.raise(catalog.tail(streamId), world.nowMs);
    return (links) => {
      for (const link of links) if (names.includes(link.name)) this.#raiseCeiling(link);
      for (const name of names) this.#linkedNames.add(name);
    };
  }

  /** Checks links that were drawn up at `sinceMs` or later. */
  sawLinks(links: readonly KnownLink[], sinceMs: number): void {
    const { world, label, catalog } = this;
    for (const { streamId, name, query, position } of links) {
      if (catalog.isGone(streamId)) continue;
      const { floor, ceiling } = this.#cursor(streamId);
      const shown = () => `${label} shows ${name}${query} (id ${streamId}) at ${position}`;
      world.check(position >= floor.before(sinceMs), () => `${shown()}, but its cursor was ${floor.before(sinceMs)}`);
      if (position <= this.#trimPoint(streamId)) continue;
      world.check(position <= ceiling || !this.#linkedNames.has(name), () => `${shown()}, but was acknowledged only to ${ceiling}`);
      floor.raise(position, world.nowMs);
    }
  }

  /** Records an event in the wake stream. */
  sawAnnounced(generation: number): void {
    this.#generation.raise(generation, this.world.nowMs);
  }

  sawWake({ generation, wakeId, links, drawnUpMs }: Wake): void {
    const { world, label } = this;
    const knownId = this.#wakeIds.get(generation) ?? wakeId;
    world.check(knownId === wakeId, () => `generation ${generation} of ${label} has the wakes ${knownId} and ${wakeId}`);
    const previous = this.#generation.before(drawnUpMs);
    world.check(generation >= previous, () => `${label} went back from generation ${previous} to ${generation}`);
    this.#wakeIds.set(generation, wakeId);
    this.#generation.raise(generation, world.nowMs);
    this.sawLinks(links, drawnUpMs);
    for (const { streamId, name, position, tail } of links) {
      const segment = this.catalog.segment(streamId);
      if (segment === null || segment.parents.length === 0 || tail === position || !this.#linkedNames.has(name)) continue;
      world.trace.count("subscription gets a child segment");
      this.#checkAncestors(segment, segment);
    }
  }

  /** Call it as a worker sends acks, or responds with `done`. Call the function that it returns if they are confirmed. */
  beginAck({ generation }: Wake, acks: readonly KnownLink[]): () => void {
    const { world, label } = this;
    const { latest } = this.#generation;
    if (generation < latest) world.trace.count("subscription ack of an older wake");
    else for (const ack of acks) this.#raiseCeiling(ack);
    return () => {
      world.check(generation >= latest, () => `${label} accepted an ack of generation ${generation} after it handed out ${latest}`);
      for (const { streamId, position } of acks) this.#cursor(streamId).floor.raise(position, world.nowMs);
    };
  }

  /** Describes a record that no worker has acknowledged, or returns null if there is none. */
  unacknowledged(): string | null {
    return this.#firstBeyond(({ ceiling }) => ceiling);
  }

  /** The same for a record whose ack is not known to be stored. */
  unconfirmed(): string | null {
    return this.#firstBeyond(({ floor }) => floor.latest);
  }

  #firstBeyond(positionOf: (cursor: Cursor) => number): string | null {
    for (const name of this.#linkedNames) {
      for (const streamId of this.catalog.unitsOf(name)) {
        const position = Math.max(positionOf(this.#cursor(streamId)), this.#trimPoint(streamId));
        if (position < this.catalog.tail(streamId)) return `offset ${position} of ${name} (id ${streamId})`;
      }
    }
    return null;
  }

  #checkAncestors(pending: SegmentModel, { parents }: SegmentModel, checked = new Set<SegmentModel>()): void {
    for (const parent of parents) {
      if (checked.has(parent)) continue;
      checked.add(parent);
      const { streamId, finalOffset, label } = parent;
      const position = Math.max(this.#cursor(streamId).ceiling, this.#trimPoint(streamId));
      this.world.check(
        position >= (finalOffset ?? Number.POSITIVE_INFINITY),
        () => `${this.label} lists ${pending.label} as pending, but ${label} is acknowledged to ${position} of ${finalOffset}`,
      );
      this.#checkAncestors(pending, parent, checked);
    }
  }

  #raiseCeiling({ streamId, position }: KnownLink): void {
    const cursor = this.#cursor(streamId);
    cursor.ceiling = Math.max(cursor.ceiling, position);
  }

  #trimPoint(streamId: number): number {
    return Math.max(this.#cursor(streamId).trimPoint, this.catalog.trimPoint(streamId));
  }

  #cursor(streamId: number): Cursor {
    const cursor = this.#cursors.get(streamId) ?? { floor: new RisingValue(), ceiling: 0, trimPoint: 0 };
    this.#cursors.set(streamId, cursor);
    return cursor;
  }
}
