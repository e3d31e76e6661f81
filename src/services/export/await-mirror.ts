/**
 * Precedes the deletes of a table's files. A database that is restored from the mirror of the command log names the table's version in that
 * mirror, so the files of that version must still exist.
 */
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { Mirror } from "../../metadata/mirror/mirror.ts";
import { whenMirrored } from "../../metadata/mirror/when-mirrored.ts";

export interface MirrorDeps {
  readonly metadata: Pick<Metadata, "view">;
  /** Null if the cluster has none. */
  readonly mirror: Pick<Mirror, "cover"> | null;
}

/** Resolves once the mirror has every command that this node has applied. If it rejects, delete nothing. */
export async function awaitMirror({ metadata, mirror }: MirrorDeps): Promise<void> {
  if (mirror !== null) await whenMirrored(mirror, metadata.view.appliedIndex, "the delete of a table's files");
}
