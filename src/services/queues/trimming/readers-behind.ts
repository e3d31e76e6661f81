/** Finds the consumer groups and subscriptions that have unread records. A purge keeps those for them, and a delete must not take them. */
import { PicoError } from "../../../lib/errors.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import { streamsOf } from "../../cluster/units.ts";
import type { ReaderName } from "../../readers/reader.ts";
import type { TrimPointDeps } from "./trim-points.ts";

const LISTED_READERS_MAX = 100;

interface ReadersBehindDeps extends Pick<TrimPointDeps, "metadata" | "readers"> {
  readonly cluster: Pick<ClusterStreams, "requireTails">;
}

/** Returns the readers that have not read all stored records of a stream or topic. It leaves out those that cannot be asked. */
export async function findReadersBehind(deps: ReadersBehindDeps, name: string): Promise<ReaderName[]> {
  // The first offsets are noted before any wait, because the purge's trim moves them.
  const starts = new Map(streamsOf(deps.metadata.view, name).map(({ streamId, startOffset }) => [streamId, startOffset]));
  const { readers } = await deps.readers.progressIn(name);
  if (readers.length === 0) return [];
  const tails = await deps.cluster.requireTails(name);
  const behind = readers.filter(({ positions }) =>
    positions.some(([streamId, position]) => Math.max(position, starts.get(streamId) ?? 0) < (tails.get(streamId) ?? 0)),
  );
  return behind.slice(0, LISTED_READERS_MAX).flatMap(({ readerId }) => deps.readers.nameOf(readerId) ?? []);
}

/** Throws `conflict` if a delete of the stream or topic would take records from a reader. */
export async function checkNoReaderBehind(deps: ReadersBehindDeps, name: string): Promise<void> {
  const [reader] = await findReadersBehind(deps, name);
  if (reader === undefined) return;
  // The token may not be allowed to learn the reader's name.
  const problem = `a ${reader.kind} has not read all records of ${name}, which would be deleted with the queue`;
  throw new PicoError("conflict", `${problem}; let it catch up, delete the ${reader.kind} first, or pass keepSource (--keep-source)`);
}
