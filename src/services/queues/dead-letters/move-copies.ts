/**
 * Helpers for a redrive that moves jobs, by appending copies of their dead letters to the source. `mover.ts` and
 * `restore/move-repair.ts` both use them, to append the copies and to work out which stream of the source gets each.
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import type { PicoError } from "../../../lib/errors.ts";
import type { View } from "../../../metadata/state/view.ts";
import { DEAD_LETTER_HEADERS } from "../../../wire/queue-settings.ts";
import type { ClusterStreams, Producer } from "../../cluster/cluster-streams.ts";
import { streamsOfBatch } from "../core/batch-streams.ts";
import { addressTo } from "../definitions/addressee.ts";
import { headerText, toRedriven } from "../definitions/record-headers.ts";
import type { QueueState } from "../state/state.ts";

export function moveProducerId(queueId: number): string {
  return `pico-moves-${queueId}`;
}

/** Whether an append that has failed in this way may have stored its records, or may still do so. */
export function isOutcomeUnknown(error: PicoError): boolean {
  return error.code === "unknown_outcome" || error.code === "durability" || error.code === "internal";
}

/** Appends a copy of each dead letter to the source. `streamId` is the stream that holds the dead letters. */
export async function appendCopiesOf(
  cluster: ClusterStreams,
  state: QueueState,
  streamId: number,
  letters: readonly StoredRecord[],
  producer: Producer,
): Promise<void> {
  const { source, deadLetters } = state.config.settings;
  const copies = letters.map((letter) =>
    addressTo({ source, queue: headerText(letter, DEAD_LETTER_HEADERS.queue) ?? "" }, toRedriven(streamId, letter)),
  );
  await cluster.appendCopies(source, deadLetters, copies, producer);
}

/**
 * Groups the dead letters by the id of the stream that gets their copies, which have the same keys. Returns no group if the source is
 * gone.
 */
export function groupByTarget(
  view: View,
  source: string,
  letters: readonly StoredRecord[],
  producer: Producer,
): Map<number, StoredRecord[]> {
  const groups = new Map<number, StoredRecord[]>();
  for (const letter of letters) {
    for (const { streamId } of streamsOfBatch(view, source, [letter], producer)) {
      const group = groups.get(streamId) ?? [];
      group.push(letter);
      groups.set(streamId, group);
    }
  }
  return groups;
}
