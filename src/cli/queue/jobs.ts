/** The `pico queue` commands for single jobs. */
import { JobError } from "../../client/queue/core/job-error.ts";
import { type JobStatus, type PicoJob, readJob } from "../../client/queue/job.ts";
import { OFFSET_MAX } from "../../domain/limits.ts";
import type { JsonObject } from "../../lib/encoding/json-value.ts";
import { PicoError } from "../../lib/errors.ts";
import { DEAD_WITHOUT_LETTER, LISTED_STATES, waitsForNext } from "../../wire/jobs.ts";
import { RETRY_FLAG } from "../connection/client-flags.ts";
import type { CommandCall, CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printNote } from "../framework/print-note.ts";
import { escapeField } from "../output/escaped-bytes.ts";
import { printLines } from "../output/stream-lines.ts";
import { parseTime } from "../streams/read-flags.ts";
import { compactJson } from "./exact-json.ts";
import { JOB_FILTER_FLAGS, noteNoMatch, noteSkipped, readJobFilters } from "./filters/filter-flags.ts";
import { oldestFirst } from "./filters/finished-order.ts";
import { findFinishedJobs } from "./filters/finished-search.ts";
import { finishedStreamOf, lookUpFinishedJob } from "./finished-lookup.ts";
import { noteInvalidSignal } from "./invalid-signal.ts";
import { changeMatches, forOneJob, noteOpenCall, REF_OPERAND, withJob } from "./job-command.ts";
import { printFinishedJob, printJobs } from "./job-lines.ts";
import { findOperandRefOfAnyJob } from "./job-operand.ts";
import { pageSizeFor, printPages } from "./job-pages.ts";
import { JobTable } from "./job-table.ts";
import { type OpenQueue, QUEUE_OPERAND, withQueue } from "./open-queue.ts";
import { unlessFailed } from "./signal-report.ts";

const JSON_FLAG = defineCallFlag("--json", null, "print one JSON object per job, with the key and headers", null);
const COLUMNS =
  "Tabs separate the columns: reference, state, attempts, end of the delay or lease, last error and body. If the queue remembers how a " +
  "job that is done has ended, three more follow: the outcome, its time, and the job of which it is a duplicate, " +
  "or that has replaced it or taken it as a message. A job that sleeps or " +
  'waits has dashes in those, and three more: "sleep", "wait", "retry" or "call", the name of that step, and when it ends at the latest. ' +
  "A priority other than 0 is the 13th column, after dashes for any that are missing.";
const RETRY_TEXT = "This also ends a delayed job's sleeps, but not its waits for signals. Any other job stays as it is.";
const STATES = [...LISTED_STATES, "done"] as const;

export const QUEUE_JOB_COMMANDS: readonly CommandDefinition[] = [
  {
    name: "jobs",
    summary: "list jobs without leasing them",
    description: [
      "On a terminal it prints a table, with the start of each body and the first line of each error. What follows is for a pipe or a file.",
      COLUMNS,
      "A job must match all filters. With --state done, they and --since search the stream of the queue's --finished-jobs, oldest first. " +
        "Without that stream, they search the kept jobs: those with an id, steps or an output that have ended within --keep-finished.",
    ],
    operands: [QUEUE_OPERAND],
    flags: [
      { ...defineCallFlag("--state", "STATE", `one of ${STATES.join(", ")}`, "all but done"), isRepeatable: true },
      ...JOB_FILTER_FLAGS,
      defineCallFlag("--since", "TIME", "with --state done: search from this time on, given as for pico read", null),
      defineCallFlag("--limit", "NUMBER", "print at most this many", "all"),
      JSON_FLAG,
    ],
    isClient: true,
    examples: [
      { line: "pico queue jobs emails --state delayed", description: "show what waits for a retry, and why" },
      { line: "pico queue jobs emails --state done --limit 10", description: "show how the latest ten jobs ended" },
      { line: "pico queue jobs emails --where '.order = 4711'", description: "find the unfinished jobs and dead letters of one order" },
    ],
    run: listJobs,
  },
  {
    ...forOneJob("job", "print one job", COLUMNS, describeJob, { findRef: findOperandRefOfAnyJob }),
    flags: [JSON_FLAG, RETRY_FLAG],
  },
  {
    name: "cancel",
    summary: "cancel jobs, or discard dead letters",
    description: [
      "A running job loses its lease. A job that has already ended only gives up its id.",
      "With filters instead of REF, it cancels what pico queue jobs lists with the same flags, which includes dead letters. It prints " +
        'the reference of each, and their number on stderr, as in "cancelled=3".',
    ],
    operands: [QUEUE_OPERAND, { ...REF_OPERAND, isOptional: true }],
    flags: [
      ...JOB_FILTER_FLAGS,
      { ...defineCallFlag("--state", "STATE", `with a filter: one of ${LISTED_STATES.join(", ")}`, "all"), isRepeatable: true },
      RETRY_FLAG,
    ],
    isClient: true,
    examples: [
      { line: 'pico queue cancel emails "$ref"', description: "cancel a job, or discard a dead letter" },
      { line: "pico queue cancel emails --state delayed --key anna", description: "cancel the reminders for one customer" },
    ],
    run: cancelJobs,
  },
  forOneJob("retry", "run a delayed job now, or redrive a dead letter", RETRY_TEXT, retryJob),
  {
    ...forOneJob("result", "wait for a job's result", "", printResult, { retryMs: OFFSET_MAX, findRef: findOperandRefOfAnyJob }),
    description: [
      "Prints it as JSON, and the progress on stderr.",
      "A job that was taken as a message has the result of the job that took it.",
      "The exit code is 0 if the job succeeded. If it left no result, a note on stderr says so, and stdout stays empty. The exit code " +
        "is 1 if the job is dead, or was cancelled, purged or dropped as a duplicate.",
    ],
    flags: [{ ...RETRY_FLAG, defaultText: "no limit" }],
  },
];

function listJobs(call: CommandCall): Promise<number> {
  const { self, values } = call;
  const limit = values.number("--limit", 1, OFFSET_MAX) ?? OFFSET_MAX;
  const state = values.choice("--state", STATES);
  const filters = readJobFilters(values);
  const since = values.text("--since");
  const table = self.isOutputTerminal && !values.isOn("--json") ? new JobTable(self, call.operands[0] ?? "", values) : null;
  if (state === "done" && (filters !== null || since !== null)) {
    const sinceMs = since === null ? undefined : parseTime(since, self.clock.nowMs());
    return withQueue(call, (open) => {
      const jobs = oldestFirst(self, findFinishedJobs(self, open, filters ?? {}, sinceMs));
      return printUpTo(limit, jobs, (job) => table?.addFinishedJob(job) ?? printFinishedJob(call, job)).finally(() => table?.end());
    });
  }
  if (since !== null) throw new PicoError("settings", "--since needs --state done; add that, or leave it out", { flag: "--since" });
  return withQueue(call, async (open) => {
    const options = { ...filters, ...(state !== null && { state }), pageSize: pageSizeFor(limit), onSkipped: noteSkipped(self) };
    const print = async (items: readonly JsonObject[]): Promise<void> => {
      const jobs = items.map(readJob);
      if (table === null) await printJobs(call, jobs);
      else for (const job of jobs) await table.addJob(job);
    };
    const count = await printPages(limit, open.queue.jobPages(options), print).finally(() => table?.end());
    if (state === "done") await noteWholeJobs(call, open);
    if (filters === null || count > 0) return;
    const note =
      state === null
        ? "no unfinished job or dead letter matches; add --state done to look among the finished jobs"
        : `no ${state} job matches; leave out --state to look in the other states, or use --state done for the finished jobs`;
    noteNoMatch(self, filters, note);
  });
}

async function noteWholeJobs({ self }: CommandCall, { queue }: OpenQueue): Promise<void> {
  const status = await unlessFailed(queue.describe());
  if (status === null || (!status.finishedJobs && status.keptSinceMs === undefined)) return;
  const jobs = status.finishedJobs ? `whole jobs from ${status.finishedJobs}` : "the kept jobs with their bodies";
  printNote(self, `these are only the latest ends; add --since 1h or a filter to list ${jobs}`);
}

/** Returns the number of jobs that it has printed. */
async function printUpTo<Job>(limit: number, jobs: AsyncIterable<Job>, print: (job: Job) => Promise<unknown>): Promise<number> {
  let count = 0;
  for await (const job of jobs) {
    await print(job);
    if (++count === limit) break;
  }
  return count;
}

function cancelJobs(call: CommandCall): Promise<number> {
  const [, ref] = call.operands;
  const filters = readJobFilters(call.values);
  const state = call.values.choice("--state", LISTED_STATES);
  if (ref === undefined) {
    if (filters !== null) return changeMatches(call, { change: "cancelled", filters, state });
    throw new PicoError("settings", "missing required argument 'REF'; give a job's id or reference, or a filter such as --key", {
      flag: "REF",
    });
  }
  if (filters !== null || state !== null) {
    throw new PicoError("settings", `REF ${JSON.stringify(ref)} cannot be combined with a filter or --state; use one of them`, {
      flag: "REF",
    });
  }
  const { self } = call;
  const whenMissing = ({ message }: Error): void => {
    self.errors.write("cancelled=false\n");
    printNote(self, message);
  };
  return withJob(call, cancelJob, { whenMissing });
}

async function cancelJob(job: PicoJob, { self }: CommandCall): Promise<void> {
  const isCancelled = await job.cancel();
  self.errors.write(`cancelled=${isCancelled}\n`);
  // The token may be allowed to cancel the job, but not to look at it.
  const takenBy = isCancelled ? undefined : (await unlessFailed(job.describe()))?.takenBy;
  if (takenBy !== undefined) printNote(self, `the job was taken as a message by ${takenBy}, which is not cancelled`);
}

async function printResult(job: PicoJob, { self }: CommandCall, open: OpenQueue): Promise<void> {
  try {
    const onProgress = (report: unknown) => self.errors.write(`${report}\n`);
    const json = await job.result<string>({ parse: compactJson, onProgress });
    await printLines(self, [json]);
  } catch (error) {
    if (!(error instanceof JobError)) throw error;
    // The record of a finished job outlasts its output, and the queue's memory of its outcome.
    const mayHaveRecord = error.reason === "removed" && (await finishedStreamOf(open)) !== null;
    const finished = mayHaveRecord ? await lookUpFinishedJob(self, open, await job.describe()) : null;
    if (finished?.resultJson !== undefined) return void (await printLines(self, [compactJson(finished.resultJson)]));
    if (error.outcome === "succeeded" || error.outcome === "taken") return printNote(self, error.message);
    if (finished?.outcome === "succeeded") return printNote(self, "the job succeeded, but its record has no result");
    throw new PicoError("gone", `the job is ${error.reason}: ${escapeField(error.message)}`);
  }
}

async function describeJob(job: PicoJob, call: CommandCall, open: OpenQueue): Promise<void> {
  const status = await job.describe();
  const finished = await lookUpFinishedJob(call.self, open, status);
  await (finished === null ? printJobs(call, [status]) : printFinishedJob(call, finished, status));
  const { failedStep, bodyOmitted } = finished ?? status;
  if (finished?.erased) printNote(call.self, "the job has been erased");
  else if (finished === null && status.outcome === "dead") printNote(call.self, DEAD_WITHOUT_LETTER);
  else if (bodyOmitted && !call.values.isOn("--json"))
    printNote(call.self, "the job's body was not kept, as happens to a payload or a large body");
  if (status.lost === true) printNote(call.self, "the job was lost: retention, a trim or a delete removed it before it had finished");
  if (status.replacedBy !== undefined) printNote(call.self, `the job has been rerun, and goes on as ${status.replacedBy}`);
  const { takenBy } = finished ?? status;
  if (takenBy !== undefined) printNote(call.self, `the job was taken as a message by ${takenBy}`);
  if (status.notTaken !== undefined) printNote(call.self, status.notTaken);
  if (status.isIdTakenOver === true)
    printNote(call.self, "another job has taken this job's id, so a redrive or a rerun may repeat its work");
  if (failedStep !== undefined && !call.values.isOn("--json")) {
    printNote(call.self, `the last error came from the step ${JSON.stringify(failedStep)}`);
  }
  if (!call.values.isOn("--json")) noteFamily(call, finished ?? status);
  const { waits = [] } = status;
  if (waits.length < 2 || call.values.isOn("--json")) return;
  const names = waits.map(({ type, name }) => `${type} ${JSON.stringify(name)}`);
  printNote(call.self, `the job has ${waits.length} open waits: ${names.join(", ")}`);
}

function noteFamily({ self }: CommandCall, { parent, call, children }: Pick<JobStatus, "parent" | "call" | "children">): void {
  if (parent !== undefined) printNote(self, `the job is a child of ${parent}`);
  if (children === undefined) return;
  const { succeeded, dead, removed, open } = children;
  const subject = call === undefined ? "the job has called children" : `the job waits for its call ${JSON.stringify(call)}`;
  printNote(self, `${subject}: ${succeeded} succeeded, ${dead} dead, ${removed} removed, ${open} open`);
}

async function retryJob(job: PicoJob, call: CommandCall): Promise<void> {
  const { self } = call;
  const before = await job.retryAndDescribe();
  self.errors.write(`retried=${before !== null}\n`);
  noteOpenCall(call, before);
  await noteInvalidSignal(call, job, before);
  if (before?.wait?.type !== "wait") return;
  if (waitsForNext(before.wait))
    return printNote(self, "the job still waits for a message; send one with its key, or use pico queue time-out");
  const names = (before.waits ?? [before.wait]).filter(({ type }) => type === "wait").map(({ name }) => JSON.stringify(name));
  printNote(self, `the job still waits for ${names.join(", ")}; to end a wait, use pico queue signal or pico queue time-out`);
}
