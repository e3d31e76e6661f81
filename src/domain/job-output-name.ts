/**
 * The name of a job's output: `{source}/output/{queue id in base 36}-{segment}-{offset}-{timestamp}`.
 *
 * Anyone may give such a name to an ordinary stream. So a name says only which queue and job to look for, and
 * `metadata/state/job-outputs.ts` decides whether a stream is an output.
 */

const NUMBER = String.raw`(0|[1-9]\d{0,14})`;
const OUTPUT_NAME = new RegExp(`/output/([1-9a-z][0-9a-z]{0,6})-${NUMBER}-${NUMBER}-${NUMBER}$`);

export interface OutputName {
  readonly source: string;
  readonly queueId: number;
  /** Where and when the job was sent. */
  readonly origin: { readonly segmentId: number; readonly offset: number; readonly timestampMs: number };
}

/** Returns null for a name that no queue would give to an output. */
export function parseOutputName(name: string): OutputName | null {
  const match = OUTPUT_NAME.exec(name);
  if (match === null) return null;
  const [, queueId = "", segmentId, offset, timestampMs] = match;
  return {
    source: name.slice(0, match.index),
    queueId: Number.parseInt(queueId, 36),
    origin: { segmentId: Number(segmentId), offset: Number(offset), timestampMs: Number(timestampMs) },
  };
}

/** Returns the start of an output's name, which all outputs of its queue share. It ends with the queue's id and a hyphen. */
export function prefixOfJobOutput(name: string): string {
  return name.slice(0, name.indexOf("-", name.lastIndexOf("/")) + 1);
}
