/**
 * Recent failovers and stream moves, for operators. They are derived from the applied commands, so every node reports the same
 * events for the time since it started. Moves between the same two nodes in quick succession are merged into one event.
 */

import { type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { HISTORY_EVENTS_MAX } from "../../domain/limits.ts";
import { LruMap } from "../../lib/collections/lru-map.ts";
import type { Command, Outcome } from "../../metadata/commands/command.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";

/** Moves this close together are merged into one event. */
const MOVE_GROUP_MS = 60_000;
/** Maximum number of streams tracked as released but not yet acquired. */
const RELEASES_SEEN_MAX = 10_000;

/** Times are database times. */
export interface FailoverEvent {
  readonly victim: RegistrationName;
  /** Number of streams that the victim owned. */
  readonly streamCount: number;
  readonly fencedByNodeId: number;
  readonly fencedAtMs: number;
  /** Null while the victim's WAL is still being recovered. */
  readonly endedAtMs: number | null;
  /** The node that took over its streams, or null if none has. */
  readonly successorNodeId: number | null;
}

export interface MoveEvent {
  readonly fromNodeId: number;
  readonly toNodeId: number;
  readonly streamCount: number;
  readonly firstAtMs: number;
  readonly lastAtMs: number;
}

export class ClusterHistory {
  readonly #view: Metadata["view"];
  /** Both lists are newest first. */
  #failovers: readonly FailoverEvent[] = [];
  #moves: readonly MoveEvent[] = [];
  /** Stream id → the node that released it, until the stream is acquired again. */
  readonly #releasedBy = new LruMap<number, number>(RELEASES_SEEN_MAX);

  constructor(metadata: Pick<Metadata, "view" | "onApplied">) {
    this.#view = metadata.view;
    metadata.onApplied((commands, outcomes, proposer) => this.#record(commands, outcomes, proposer));
  }

  get failovers(): readonly FailoverEvent[] {
    return this.#failovers;
  }

  get moves(): readonly MoveEvent[] {
    return this.#moves;
  }

  #record(commands: readonly Command[], outcomes: readonly Outcome[], { nodeId }: RegistrationName): void {
    for (const [at, command] of commands.entries()) {
      if (outcomes[at]?.applied !== true) continue;
      if (command.type === "fence") this.#fenced(command.victim, nodeId);
      else if (command.type === "register" && command.replaces !== null) this.#replaced({ nodeId, nodeEpoch: command.replaces });
      else if (command.type === "end") this.#ended(command.victim, command.successor);
      else if (command.type === "release_stream") this.#releasedBy.set(command.streamId, nodeId);
      else if (command.type === "acquire_stream" || command.type === "acquire_expired_stream") this.#acquired(command.streamId, nodeId);
      else if (command.type === "hand_over_stream") this.#moved(nodeId, command.to.nodeId);
    }
  }

  /** A new incarnation fences its predecessor if that had not ended. */
  #replaced(predecessor: RegistrationName): void {
    if (this.#view.registration(predecessor)?.state === "fenced" && !this.#isKnown(predecessor))
      this.#fenced(predecessor, predecessor.nodeId);
  }

  #isKnown(victim: RegistrationName): boolean {
    return this.#failovers.some((event) => sameRegistration(event.victim, victim));
  }

  #fenced(victim: RegistrationName, fencedByNodeId: number): void {
    const owned = [...this.#view.ownedCounts()].find(([{ name }]) => sameRegistration(name, victim));
    const event: FailoverEvent = {
      victim,
      streamCount: owned?.[1] ?? 0,
      fencedByNodeId,
      fencedAtMs: this.#view.appliedAtMs,
      endedAtMs: null,
      successorNodeId: null,
    };
    this.#failovers = [event, ...this.#failovers].slice(0, HISTORY_EVENTS_MAX);
  }

  #ended(victim: RegistrationName, successor: RegistrationName | null): void {
    this.#failovers = this.#failovers.map((event) =>
      sameRegistration(event.victim, victim)
        ? { ...event, endedAtMs: this.#view.appliedAtMs, successorNodeId: successor?.nodeId ?? null }
        : event,
    );
  }

  #acquired(streamId: number, toNodeId: number): void {
    const fromNodeId = this.#releasedBy.get(streamId);
    this.#releasedBy.delete(streamId);
    if (fromNodeId !== undefined && fromNodeId !== toNodeId) this.#moved(fromNodeId, toNodeId);
  }

  #moved(fromNodeId: number, toNodeId: number): void {
    const atMs = this.#view.appliedAtMs;
    const isSame = (move: MoveEvent) =>
      move.fromNodeId === fromNodeId && move.toNodeId === toNodeId && atMs - move.lastAtMs < MOVE_GROUP_MS;
    const before = this.#moves.find(isSame);
    const move = {
      fromNodeId,
      toNodeId,
      streamCount: (before?.streamCount ?? 0) + 1,
      firstAtMs: before?.firstAtMs ?? atMs,
      lastAtMs: atMs,
    };
    this.#moves = [move, ...this.#moves.filter((other) => other !== before)].slice(0, HISTORY_EVENTS_MAX);
  }
}
