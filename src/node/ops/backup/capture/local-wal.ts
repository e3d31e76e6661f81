/**
 * Copies the WAL on a node's disk into memory, while the node writes and trims it.
 *
 * An attempt reads the consecutive segments after the committed position, and then the commands that were added meanwhile. If they commit
 * the first segment that it did not find, the node may have trimmed that one, so the next attempt starts from the newer metadata. If that
 * segment exists now, it was only written later, and the copy is complete.
 */

import { type RegistrationName, sameRegistration } from "../../../../domain/identity/registration.ts";
import { isTombstone } from "../../../../engine/wal/segment-format.ts";
import { isPicoError, PicoError, unavailable } from "../../../../lib/errors.ts";
import { decodeBatch } from "../../../../metadata/commands/command-format.ts";
import type { RegistrationEntry } from "../../../../metadata/state/entries.ts";
import type { View } from "../../../../metadata/state/view.ts";
import { hasUploaded, missingWal } from "../../../consistency/consistency-check.ts";
import type { CopiedSegment } from "../core/archive-format.ts";
import { type CopyDeps, unusableLocation } from "../core/setup.ts";
import { type LoadedDump, positionOf, readLogAbove } from "./dump.ts";
import { type CopiedWals, type Evidence, lostSegment, lostWal, reportedNumberOf } from "./lost-records.ts";
import type { Source } from "./source.ts";
import { WalSource } from "./wal-source.ts";

/** How many concurrent uploads a copy tolerates. By default a node uploads every minute or every 48 MiB. */
const ATTEMPTS_MAX = 20;

export class LocalWalCopy {
  constructor(
    private readonly deps: CopyDeps,
    private readonly source: Source,
    private readonly directory: string,
    private readonly copy: LoadedDump,
    private readonly evidence: Evidence,
  ) {}

  /** Brings the copied metadata forward to the moment of the segments. */
  async read(): Promise<CopiedWals> {
    for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt++) {
      if (!(await this.copy.catchUpWith(this.source.database))) break;
      this.deps.onProgress({ step: "wal" });
      try {
        const wals = await this.#readAll();
        if (wals !== null) return wals;
      } catch (error) {
        // A file may have been trimmed between the listing and its read.
        if (!isPicoError(error, "storage_failed") || attempt === ATTEMPTS_MAX) throw error;
      }
    }
    throw unavailable("the node trimmed its WAL during every attempt to copy it; retry under lower load, or run pico admin gc hold first");
  }

  /** Returns null if the node may have trimmed a segment that the copied metadata needs. */
  async #readAll(): Promise<CopiedWals | null> {
    const { view } = this.copy.metadata;
    assertOneLocalNode(view);
    const wals: CopiedWals[] = [];
    for (const entry of view.unendedRegistrations()) {
      const files = await WalSource.open(this.directory, entry.name, positionOf(entry), this.deps.random);
      const wal = await this.#readWal(entry, files).finally(() => files.close());
      if (wal === null) return null;
      wals.push(wal);
    }
    return { segments: wals.flatMap(({ segments }) => segments), losses: wals.flatMap(({ losses }) => losses) };
  }

  async #readWal(entry: RegistrationEntry, files: WalSource): Promise<CopiedWals | null> {
    const { name } = entry;
    const segments: CopiedSegment[] = [];
    let number = positionOf(entry) + 1;
    for (let bytes = await files.read(number); bytes !== null; bytes = await files.read(number)) {
      segments.push({ name, number, bytes });
      // A tombstone written by a recovery ends the WAL, and anything after it is ignored.
      if (isTombstone(bytes)) break;
      number += 1;
    }
    const isMissing = this.#mustHaveFiles(entry, files) && !(await files.isPresent());
    const failure = isMissing
      ? new PicoError("corrupt", missingWal(entry, files.description).message, { where: files.description })
      : await files.corruptionAt(number);
    if (failure === null && !(await this.#mayBeTrimmed(name, number))) return { segments, losses: [] };
    if (await files.isWrittenSince(number)) return { segments, losses: [] };
    // A trimmed or reused file also looks like corruption. That may have happened during the last check, so test for a trim after it.
    if (await this.#mayBeTrimmed(name, number)) return null;
    // A start on a full disk deletes the parts of the old WAL that it has uploaded, and only that node can replay the rest.
    if (!isMissing && number <= entry.committedNumber) {
      throw unavailable("the node has not finished recovering its WAL; start it, and repeat this once it is ready", { cause: failure });
    }
    if (failure === null) return null;
    if (number <= entry.committedNumber) throw failure;
    if (isMissing) return { segments, losses: [lostWal(entry, number, files.description)] };
    return { segments, losses: [lostSegment(name, number, failure.message, files.countAfter(number))] };
  }

  /**
   * A node has no files just after it has registered, or if its disk was full. That explains their absence only if this is known to be its
   * directory. With Postgres, the same path may be on another host.
   */
  #mustHaveFiles(entry: RegistrationEntry, files: WalSource): boolean {
    if (hasUploaded(entry) || reportedNumberOf(this.evidence, entry.name) > 0) return true;
    return entry.wal.description !== files.description || this.source.setup.metadata.kind === "postgres";
  }

  /** Whether a command after the copied metadata proposes to commit the segment, or to end its WAL. */
  async #mayBeTrimmed(wal: RegistrationName, number: number): Promise<boolean> {
    const rows = await readLogAbove(this.source.database, this.copy.metadata.view.appliedIndex);
    if (rows === null) return true;
    for (const row of rows) {
      for (const command of decodeBatch(row.payload, `command log row ${row.index}`).commands) {
        if (command.type === "commit" && sameRegistration(command.wal, wal) && command.to >= number) return true;
        if (command.type === "end" && sameRegistration(command.victim, wal)) return true;
      }
    }
    return false;
  }
}

/** Throws `settings` unless all WALs that may hold records can be in one directory. */
export function assertOneLocalNode(view: View): void {
  const nodeIds = new Set<number>();
  for (const entry of view.unendedRegistrations()) {
    if (entry.wal.kind !== "local") throw walElsewhere(entry);
    nodeIds.add(entry.name.nodeId);
  }
  if (nodeIds.size <= 1) return;
  const problem = `nodes ${[...nodeIds].join(", ")} share this state and each has its own WAL`;
  throw unusableLocation(`${problem}; stop all but one of them with SIGTERM first, or use --wal meta`);
}

export function walElsewhere({ name, wal }: RegistrationEntry): Error {
  const remedy = "give pico backup the --wal, --storage and --cluster-id of the nodes, which must all have the same";
  return unusableLocation(`node ${name.nodeId} has its WAL in ${wal.description}; ${remedy}`);
}
