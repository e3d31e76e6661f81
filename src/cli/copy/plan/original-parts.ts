/** Reads what a copy still lacks of one partition, and notices if a running original loses records or is replaced meanwhile. */
import { PicoError } from "../../../lib/errors.ts";
import { isSameStream, type OriginalPartition } from "../source/original.ts";
import { type Part, readParts } from "../source/parts.ts";
import type { CopyPlan } from "./copy-plan.ts";

/** `hasRecords` says whether the copy has any of the partition's records below `from`. A trim before its first record leaves no hole. */
export async function* readOriginalParts(
  plan: CopyPlan,
  partition: OriginalPartition,
  from: number,
  hasRecords: boolean,
): AsyncGenerator<Part> {
  const { remote, tail } = partition;
  let hasEarlierRecords = hasRecords;
  for await (const part of readParts(remote, from, tail, plan.pageBytes)) {
    // This comes after the read, so a part that passes is the original's.
    if (!plan.isBackup) await requireSameOriginal(plan);
    if (part.isTrimmed === true && hasEarlierRecords) noteHole(plan, partition, part.from, part.next);
    hasEarlierRecords ||= part.records.length > 0;
    yield part;
  }
}

/**
 * Reports the gaps that thinning has left in a part, once for each partition. `copiedTo` is how far earlier runs have got, or 0. A first run
 * is complete without the records that were gone when it began.
 */
export async function noteThinnedRecords(
  { problems }: CopyPlan,
  partition: OriginalPartition,
  part: Part,
  copiedTo: number,
): Promise<void> {
  const { remote, thinnedTo } = partition;
  const expectedFrom = copiedTo > 0 ? copiedTo : thinnedTo;
  let firstGap = Math.max(part.from, expectedFrom);
  for (const { seq } of part.records) if (seq === firstGap) firstGap += 1;
  if (part.isTrimmed === true || firstGap >= part.next) return;
  const jobs = `finished jobs of ${remote.label} from offset ${expectedFrom} on`;
  const problem = `${jobs} were thinned before they could be copied, and a repeat cannot add them; use --as to get them from an earlier backup`;
  if (problems.includes(problem)) return;
  // A running original may have been thinned since the copy began.
  if (firstGap < thinnedTo || firstGap < (await remote.extent()).thinnedTo) problems.push(problem);
}

function noteHole({ problems }: CopyPlan, { remote }: OriginalPartition, from: number, next: number): void {
  const offsets = `the offsets ${from} to ${next - 1} of ${remote.label}`;
  problems.push(`${offsets} were trimmed before they could be copied, and a repeat cannot add them; use --as to get them from a backup`);
}

async function requireSameOriginal({ source, original }: CopyPlan): Promise<void> {
  const layout = await source.layout();
  if (layout !== null && (layout.id === original.layout.id || isSameStream(layout, original.layout))) return;
  throw new PicoError("conflict", `${source.name} was deleted during the copy; the records that were copied before that stay`);
}
