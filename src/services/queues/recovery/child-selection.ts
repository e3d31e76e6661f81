/**
 * Lets the walk of a family keep, between two requests, which children of a job it must visit (`family-walk.ts`).
 *
 * To choose them takes a read of all the job's steps, which have a record for the end of each child. If each request did that, the work would
 * grow with the square of their number. A selection has one bit for each child, so a later request reads only the calls that list the next ones.
 */
import { type Static, Type as t } from "@sinclair/typebox";
import { CALL_CHILDREN_MAX } from "../../../wire/jobs.ts";
import type { JobService } from "../definitions/queue-service.ts";
import { type FailedChild, listingOf, positionOf } from "../workflows/children/failed-calls.ts";
import { parseCall, wholeCallOf } from "../workflows/steps/call-format.ts";
import { fromStepRecord } from "../workflows/steps/step-format.ts";

/** The smallest page, which has one record. */
const ONE_RECORD_BYTES = 1;

export const ChildSelection = t.Object({
  /** The number of the job's records, and its retry tag if it was dead. The selection holds only while both stay the same. */
  recordCount: t.Integer({ minimum: 0 }),
  tag: t.Union([t.String(), t.Null()]),
  /** For each record that lists selected children, oldest first: its offset, and in base64 one bit for each of its children. */
  lists: t.Array(t.Object({ offset: t.Integer({ minimum: 0 }), bits: t.String() })),
});
export type ChildSelection = Static<typeof ChildSelection>;

/** `children` must be in the order of their positions. */
export function toSelectedLists(children: readonly FailedChild[]): ChildSelection["lists"] {
  const listings = children.map(({ position }) => listingOf(position));
  return Array.from(
    Map.groupBy(listings, ({ offset }) => offset),
    ([offset, ofList]) => {
      const bytes = Buffer.alloc(((ofList.at(-1)?.index ?? 0) >> 3) + 1);
      for (const { index } of ofList) bytes[index >> 3] = (bytes[index >> 3] ?? 0) | (1 << (index & 7));
      return { offset, bits: bytes.toString("base64") };
    },
  );
}

/**
 * Returns the selected children from the position `from` on: all of them, or more than `count`. Returns null if the job or its steps have
 * changed, because it may then have gone on without some.
 */
export async function readSelected(
  jobs: JobService,
  job: { readonly ref: string; readonly tag: string | null },
  { recordCount, tag, lists }: ChildSelection,
  { from, count }: { readonly from: number; readonly count: number },
): Promise<FailedChild[] | null> {
  if (job.tag !== tag || (await jobs.listSteps(job.ref, recordCount, ONE_RECORD_BYTES)).next !== recordCount) return null;
  const children: FailedChild[] = [];
  for (const { offset, bits } of lists) {
    if (children.length > count) break;
    if (positionOf(offset, CALL_CHILDREN_MAX - 1) < from) continue;
    const [text] = (await jobs.listSteps(job.ref, offset, ONE_RECORD_BYTES)).steps;
    const step = text === undefined ? null : fromStepRecord({ text, timestampMs: 0 });
    if (step?.type !== "call") return null;
    const { queue, refs } = parseCall(step);
    const bytes = Buffer.from(bits, "base64");
    for (const [index, ref] of refs.entries()) {
      const position = positionOf(offset, index);
      const isSelected = ((bytes[index >> 3] ?? 0) & (1 << (index & 7))) !== 0;
      if (isSelected && position >= from) children.push({ queue, ref, call: wholeCallOf(step.name), position });
    }
  }
  return children;
}
