/** Helpers for the tests of kept jobs. */
import type { NewRecord } from "../../../../../src/engine/records/record.ts";
import { KEPT_STREAM_PREFIX } from "../../../../../src/metadata/state/entries.ts";
import type { KeptJob, KeptListRequest, NewStep } from "../../../../../src/services/queues/definitions/queue-service.ts";
import type { QueueSettingsInput } from "../../../../../src/wire/queue-settings.ts";
import { settled } from "../../../../support/manual-clock.ts";
import { job, Stage } from "../stage.ts";

export const DAY_MS = 86_400_000;

export function startKeeping(settings: QueueSettingsInput = {}): Promise<Stage> {
  return Stage.start({ finishedJobs: null, ...settings });
}

/** The id is also the job's body. */
export function withId(id: string): NewRecord {
  return job(id, { "pico-message-id": id });
}

export function bodyOf(kept: KeptJob | null): string | null {
  return kept === null ? null : Buffer.from(kept.record.body ?? []).toString();
}

/** Runs a job that stores these steps and succeeds. Returns its reference. */
export async function runWorkflow(stage: Stage, body: string, ...steps: NewStep[]): Promise<string> {
  const [ref] = await stage.send(body);
  const [{ receipt }] = await stage.receive(1);
  for (const [from, step] of steps.entries()) await settled(stage.jobs.exchangeSteps(ref, { receipt, from, step }));
  await stage.settle({ ack: [receipt] });
  return ref;
}

export async function keptBodies(stage: Stage, request: Partial<KeptListRequest> = {}): Promise<string[]> {
  const bodies = [];
  let cursor = null;
  do {
    const page = await settled(stage.jobs.listKept({ limit: 1000, order: "oldest", ...request, cursor }));
    bodies.push(...page.jobs.map(bodyOf));
    cursor = page.next;
  } while (cursor !== null);
  return bodies;
}

export async function keptSteps(stage: Stage, ref: string) {
  return (await settled(stage.jobs.listKeptSteps(ref, 0))).steps.map((text) => JSON.parse(text));
}

/** The stream of kept jobs, and its index if there is one. */
export function hiddenStreams(stage: Stage) {
  return stage.node.metadata.view.listStreams(KEPT_STREAM_PREFIX, null, 10);
}
