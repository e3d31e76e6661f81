/** Finds the rounds (`key-rounds.ts`) in which `--append` keeps each key of the original in order. */
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { type Cut, findCuts, KeyPage, UNORDERED_KEYS_NOTE } from "../../append/key-rounds.ts";
import type { CopyPlan } from "../plan/copy-plan.ts";
import { type Original, PARTITIONS_AT_ONCE } from "../source/original.ts";
import { keyOf } from "../source/partitioners.ts";
import type { AppendRuns } from "./append-runs.ts";

/** Returns null if the partitions may be appended concurrently. */
export async function findAppendCuts(plan: CopyPlan, partitions: readonly AppendRuns[]): Promise<Cut[] | null> {
  const { original, source, report } = plan;
  // A key only moves from a segment to its children, which have higher ids.
  if (original.layout.kind === "elastic") return [];
  if (partitions.length === 1 || !(await mayHaveGrown(original))) return null;
  const cuts = await findCuts(partitions.map((runs) => readKeys(plan, runs)));
  if (cuts === null) report(`the keys of ${source.name} keep changing partitions, so ${UNORDERED_KEYS_NOTE}`);
  return cuts;
}

/** A copy, whose records are older than its partitions, does not show whether its own original had grown. */
async function mayHaveGrown({ layout, partitions }: Original): Promise<boolean> {
  const times = layout.segments.map(({ createdAtMs }) => createdAtMs);
  if (new Set(times).size > 1) return true;
  const oldest = await mapConcurrently(partitions, PARTITIONS_AT_ONCE, ({ remote, start, tail }) => remote.firstRecordIn(start, tail));
  return oldest.some((record) => record !== null && record.timestamp < Math.max(...times));
}

async function* readKeys({ pageBytes }: CopyPlan, { partition, firstOpenOffset }: AppendRuns): AsyncGenerator<KeyPage> {
  let from = firstOpenOffset;
  // A separate function, so that the suspended generator holds no bodies.
  const readPage = async (): Promise<KeyPage> => {
    const { records, next } = await partition.remote.read(from, partition.tail, pageBytes);
    const page = new KeyPage();
    for (const record of records) page.add(record.seq, record.timestamp, keyOf(record));
    from = next;
    return page;
  };
  while (from < partition.tail) yield await readPage();
}
