/** The `pico queue` commands for single jobs. */
import { encodePicoJsonRecord } from "../../api/http/codec/pico-json-batch.ts";
import { JobError } from "../../client/queue/core/job-error.ts";
import type { JobStatus, PicoJob } from "../../client/queue/job.ts";
import { OFFSET_MAX } from "../../domain/limits.ts";
import { PicoError } from "../../lib/errors.ts";
import { LISTED_STATES } from "../../wire/jobs.ts";
import { RETRY_FLAG } from "../connection/client-flags.ts";
import type { CommandCall, CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printNote } from "../framework/print-note.ts";
import { escapeField } from "../output/escaped-bytes.ts";
import { printLines } from "../output/stream-lines.ts";
import { compactJson } from "./exact-json.ts";
import { forOneJob } from "./job-command.ts";
import { QUEUE_OPERAND, withQueue } from "./open-queue.ts";

const JSON_FLAG = defineCallFlag("--json", null, "print one JSON object per job, with the key and headers", null);
const COLUMNS =
  "Tabs separate the columns: reference, state, attempts, end of the delay or lease, last error and body. If the queue remembers how a " +
  "job that is done has ended, three more follow: the outcome, its time, and the job of which it is a duplicate. A job that sleeps or " +
  'waits has dashes in those, and three more: "sleep" or "wait", the name of that, and when it ends at the latest.';
const RETRY_TEXT = "This also ends a delayed job's sleeps, and times out its waits for signals. Any other job stays as it is.";
const STATES = [...LISTED_STATES, "done"] as const;

export const QUEUE_JOB_COMMANDS: readonly CommandDefinition[] = [
  {
    name: "jobs",
    summary: "list jobs without leasing them",
    description: [COLUMNS],
    operands: [QUEUE_OPERAND],
    flags: [
      defineCallFlag("--state", "STATE", `one of ${STATES.join(", ")}`, "all but done"),
      defineCallFlag("--limit", "NUMBER", "print at most this many", "all"),
      JSON_FLAG,
    ],
    isClient: true,
    examples: [
      { line: "pico queue jobs emails --state delayed", description: "show what waits for a retry, and why" },
      { line: "pico queue jobs emails --state done --limit 10", description: "show how the latest ten jobs ended" },
    ],
    run(call) {
      let left = call.values.number("--limit", 1, OFFSET_MAX) ?? OFFSET_MAX;
      const state = call.values.choice("--state", STATES);
      return withQueue(call, async ({ queue }) => {
        for await (const job of queue.jobs(state === null ? {} : { state })) {
          await printJob(call, job);
          if (--left === 0) break;
        }
      });
    },
  },
  {
    ...forOneJob("job", "print one job", COLUMNS, describeJob),
    flags: [JSON_FLAG, RETRY_FLAG],
  },
  forOneJob("cancel", "cancel a job, or discard a dead letter", "A running job loses its lease.", async (job, { self }) => {
    self.errors.write(`cancelled=${await job.cancel()}\n`);
  }),
  forOneJob("retry", "run a delayed job now, or redrive a dead letter", RETRY_TEXT, retryJob),
  {
    ...forOneJob("result", "wait for a job's result", "", printResult, OFFSET_MAX),
    description: [
      "Prints it as JSON, and the progress on stderr.",
      "The exit code is 0 if the job succeeded. If it left no result, a note on stderr says so, and stdout stays empty. The exit code " +
        "is 1 if the job is dead, or was cancelled, purged or dropped as a duplicate.",
    ],
    flags: [{ ...RETRY_FLAG, defaultText: "no limit" }],
  },
];

async function printResult(job: PicoJob, { self }: CommandCall): Promise<void> {
  try {
    const json = await job.result<string>({ parse: compactJson, onProgress: (report) => self.errors.write(`${report}\n`) });
    await printLines(self, [json]);
  } catch (error) {
    if (!(error instanceof JobError)) throw error;
    if (error.outcome === "succeeded") return printNote(self, error.message);
    throw new PicoError("gone", `the job is ${error.reason}: ${escapeField(error.message)}`);
  }
}

async function describeJob(job: PicoJob, call: CommandCall): Promise<void> {
  const status = await job.describe();
  await printJob(call, status);
  if (status.lost === true) printNote(call.self, "the job was lost: retention, a trim or a delete removed it before it had finished");
  if (status.failedStep !== undefined && !call.values.isOn("--json")) {
    printNote(call.self, `the last error came from the step ${JSON.stringify(status.failedStep)}`);
  }
  if (!call.values.isOn("--json")) noteFamily(call, status);
  const { waits = [] } = status;
  if (waits.length < 2 || call.values.isOn("--json")) return;
  const names = waits.map(({ type, name }) => `${type} ${JSON.stringify(name)}`);
  printNote(call.self, `the job has ${waits.length} open waits: ${names.join(", ")}`);
}

function noteFamily({ self }: CommandCall, { parent, call, children }: JobStatus): void {
  if (parent !== undefined) printNote(self, `the job is a child of ${parent}`);
  if (children === undefined) return;
  const { succeeded, dead, removed, open } = children;
  const subject = call === undefined ? "the job has called children" : `the job waits for its call ${JSON.stringify(call)}`;
  printNote(self, `${subject}: ${succeeded} succeeded, ${dead} dead, ${removed} removed, ${open} open`);
}

async function retryJob(job: PicoJob, { self }: CommandCall): Promise<void> {
  const before = await job.retryAndDescribe();
  self.errors.write(`retried=${before !== null}\n`);
  if (before?.wait?.type !== "wait") return;
  const names = (before.waits ?? [before.wait]).filter(({ type }) => type === "wait").map(({ name }) => JSON.stringify(name));
  printNote(self, `this has timed out the wait for ${names.join(", ")}; to answer a wait instead, use pico queue signal`);
}

function printJob({ self, values }: CommandCall, job: JobStatus): Promise<unknown> {
  return printLines(self, [values.isOn("--json") ? toJson(job) : toLine(job)]);
}

function toJson(job: JobStatus): string {
  const { ref, state, attempts, dueAtMs: dueAt, error, outcome, endedAtMs: endedAt, duplicateOf, message } = job;
  const { isSnoozed: snoozed, wait, waits, lost, movedTo } = job;
  const record: object | null = message && JSON.parse(encodePicoJsonRecord({ ...message, offset: message.seq }));
  const payload = message?.payload ?? undefined;
  return JSON.stringify({
    ref,
    state,
    attempts,
    dueAt,
    error,
    outcome,
    endedAt,
    duplicateOf,
    ...record,
    payload,
    snoozed,
    wait,
    waits,
    lost,
    movedTo,
    failedStep: job.failedStep,
    call: job.call,
    children: job.children,
    parent: job.parent,
  });
}

function toLine({ ref, state, attempts, dueAtMs, error, outcome, endedAtMs, duplicateOf, message, wait }: JobStatus): string {
  const columns = [ref, state, attempts, timeOrDash(dueAtMs), escapeField(error ?? "-"), escapeField(message?.body ?? "-")];
  if (outcome !== undefined || wait !== undefined) columns.push(outcome ?? "-", timeOrDash(endedAtMs ?? null), duplicateOf ?? "-");
  if (wait !== undefined) columns.push(wait.type, escapeField(wait.name), timeOrDash(wait.untilMs));
  return columns.join("\t");
}

function timeOrDash(ms: number | null): string {
  return ms === null ? "-" : new Date(ms).toISOString();
}
