/**
 * Checks that retention never removes a record inside the limits, and that it removes those outside them once the cluster is idle.
 *
 * The limits are followed through the command log, independently of `apply`. Timestamps and sizes come from what clients have
 * written and seen, so a record that no client knows anything about gets the benefit of the doubt.
 */
import type { Command } from "../../../src/metadata/commands/command.ts";
import type { Retention } from "../../../src/metadata/commands/retention.ts";
import type { View } from "../../../src/metadata/state/view.ts";
import type { Batch } from "../model/batch.ts";
import type { Model } from "../model/model.ts";
import type { StreamModel } from "../model/stream-model.ts";
import type { World } from "../world/world.ts";

const NO_LIMITS: Retention = { ms: null, bytes: null };

export class RetentionChecker {
  readonly #limits = new Map<number, Retention>();

  constructor(
    private readonly world: World,
    private readonly model: Model,
  ) {}

  /** Call it for each applied command, in log order. `atMs` is the time of its row. */
  noteApplied(command: Command, trimmedCount: number, atMs: number): void {
    if (command.type === "create_stream") this.#limits.set(command.streamId, command.settings.retention ?? NO_LIMITS);
    else if (command.type === "set_retention")
      this.#limits.set(command.streamId, { ...this.#limitsOf(command.streamId), ...command.change });
    else if (command.type === "trim_for_retention" && trimmedCount > 0) this.#checkTrim(command.streamId, command.startOffset, atMs);
  }

  /** Describes a stream that still has a record outside its limits, or returns null if there is none. No appends may be running. */
  overdue(view: View): string | null {
    for (const streamId of view.streamIdsWithRetention()) {
      const { ms, bytes } = this.#limitsOf(streamId);
      const stream = this.model.stream(streamId);
      const startOffset = view.streamById(streamId)?.startOffset ?? 0;
      if (startOffset >= stream.floor.nextOffset) continue;
      if (ms !== null) return `${stream.label} keeps offset ${startOffset} with a limit of ${ms} ms`;
      if (bytes !== null && this.#bytesFrom(stream, startOffset + 1).known >= bytes)
        return `${stream.label} keeps offset ${startOffset} with a limit of ${bytes} bytes`;
    }
    return null;
  }

  #limitsOf(streamId: number): Retention {
    return this.#limits.get(streamId) ?? NO_LIMITS;
  }

  /** Checking the last removed record is enough: those before it are older, and have more bytes after them. */
  #checkTrim(streamId: number, startOffset: number, atMs: number): void {
    const { ms, bytes } = this.#limitsOf(streamId);
    const stream = this.model.stream(streamId);
    const timestampMs = timestampAtLeast(stream, startOffset - 1);
    const { known, possible } = this.#bytesFrom(stream, startOffset);
    const isTooOld = ms !== null && timestampMs < atMs - ms;
    const isTooMuch = bytes !== null && known + possible >= bytes;
    this.world.check(
      isTooOld || isTooMuch,
      () =>
        `retention of ${stream.label} (${ms} ms, ${bytes} bytes) removed offset ${startOffset - 1}, ` +
        `which is at most ${atMs - timestampMs} ms old and is followed by at most ${known + possible} bytes`,
    );
    this.world.trace.count(isTooOld ? "retention trim by age" : "retention trim by size");
    stream.trimRequestedMax = Math.max(stream.trimRequestedMax, startOffset);
  }

  /** The size of the records in `[from, end)` that are known to exist, and of those that may exist besides. */
  #bytesFrom(stream: StreamModel, from: number, end = Number.POSITIVE_INFINITY): { readonly known: number; readonly possible: number } {
    const { name, fork } = stream.incarnation;
    const isInherited = fork !== null && from < fork.offset;
    const source = isInherited ? this.#bytesFrom(this.model.stream(fork.sourceId), from, Math.min(end, fork.offset)) : null;
    let known = source?.known ?? 0;
    // A fork may begin with a prefix of a source record.
    let possible = (source?.possible ?? 0) + (fork?.requestedSubOffset ?? 0);
    for (const batch of this.model.batchesOf(name)) {
      const start = stream.batchStart(batch.plan.batchId);
      if (start !== null) known += sizeOf(batch, from - start, end - start);
      else if (mayBeWritten(batch) && !this.model.isPlaced(batch)) possible += sizeOf(batch, 0, batch.plan.count);
    }
    return { known, possible };
  }
}

/** Returns a lower bound of the timestamp at `offset`: the nearest one that is known at or below it. */
function timestampAtLeast(stream: StreamModel, offset: number): number {
  for (let at = offset; at >= 0; at--) {
    const timestampMs = stream.placedAt(at)?.timestampMs ?? null;
    if (timestampMs !== null) return timestampMs;
  }
  return 0;
}

function mayBeWritten({ status, inFlight, isOpen }: Batch): boolean {
  return status === "acked" || status === "duplicate" || inFlight > 0 || isOpen;
}

/** The key, body and header bytes of the batch's records with an index in `[from, to)`. */
function sizeOf(batch: Batch, from: number, to: number): number {
  let bytes = 0;
  for (let index = Math.max(0, from); index < Math.min(to, batch.plan.count); index++) {
    const { key, body, headers } = batch.record(index);
    bytes += (key?.length ?? 0) + (body?.length ?? 0);
    for (const { name, value } of headers) bytes += name.length + (value?.length ?? 0);
  }
  return bytes;
}
