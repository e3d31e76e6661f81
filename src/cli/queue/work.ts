/** `pico queue work`: runs a command for each message. */
import { resolve } from "node:path";
import { JobWarning, type QueueMessage } from "../../client/queue/core/message.ts";
import { isMissingQueue } from "../../client/queue/many-queues/deleted-queues.ts";
import { consequenceOf } from "../../client/queue/working/failure-log.ts";
import { WORK_CONCURRENCY_MAX } from "../../client/queue/working/work-options.ts";
import { OFFSET_MAX } from "../../domain/limits.ts";
import { messageOf, PicoError } from "../../lib/errors.ts";
import { QUEUE_DELAY_MS_MAX, QUEUE_LEASE_MS_MAX, QUEUE_LEASE_MS_MIN } from "../../wire/queue-settings.ts";
import { RETRY_FLAG, readRetryMs } from "../connection/client-flags.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import type { CommandCall, CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printNote } from "../framework/print-note.ts";
import { EXIT_CODE_INTERRUPTED } from "../framework/program-process.ts";
import { EXIT_CODE_REJECT, EXIT_CODE_SNOOZE, MessageCommand } from "./message-command.ts";
import { QUEUE_OPERAND, withQueue } from "./open-queue.ts";
import { readDuration } from "./setting-flags.ts";

export const QUEUE_WORK_COMMAND: CommandDefinition = {
  name: "work",
  summary: "run a command for each job",
  description: [
    "Runs COMMAND without a shell, with the job's body or payload on stdin. The environment has PICO_QUEUE, PICO_MESSAGE_POSITION, " +
      "PICO_MESSAGE_REF, PICO_MESSAGE_FIRST_REF (which no redrive changes), PICO_MESSAGE_ATTEMPT, PICO_MESSAGE_PRIORITY, and " +
      "PICO_MESSAGE_KEY if the key is text.",
    `Exit code 0 acknowledges the job, and ${EXIT_CODE_REJECT} makes it a dead letter at once. After any other, it is retried. The ` +
      "end of the command's stderr becomes the error of a dead letter.",
    `With --snooze, exit code ${EXIT_CODE_SNOOZE} means "not yet": the job returns after that delay, and the attempt does not count.`,
    "If a job was sent with --output, each line of stdout is a report of progress, and the last one is also its result.",
    "The first Ctrl-C or SIGTERM lets the running commands finish. A second one ends them, and their jobs are retried.",
    "If the output is a terminal, closing it lets them finish too. Otherwise, SIGHUP is ignored.",
  ],
  operands: [QUEUE_OPERAND, { name: "COMMAND", help: "the program and its arguments, after --", isVariadic: true }],
  flags: [
    { ...defineCallFlag("--concurrency", "NUMBER", "commands that run at a time", 1), short: "-c" },
    {
      ...defineCallFlag("--then", "QUEUE", "also take jobs from this queue, at a lower priority; may be repeated", null),
      isRepeatable: true,
    },
    defineCallFlag("--fair", null, "share the commands evenly among the queues, instead of preferring the earlier ones", null),
    defineCallFlag("--timeout", "DURATION", "end a command after this long, and retry its job", "no limit"),
    defineCallFlag("--snooze", "DURATION", `deliver a job again this long after exit code ${EXIT_CODE_SNOOZE}, up to 30d`, null),
    defineCallFlag("--lease", "DURATION", "how long jobs wait if this worker dies", "the queue's lease"),
    defineCallFlag("--until-empty", null, "exit once the queue has no ready, leased or delayed job", null),
    defineCallFlag("--until-idle", null, "exit once no job is due, without waiting for delayed jobs", null),
    { ...RETRY_FLAG, defaultText: "no limit" },
  ],
  isClient: true,
  examples: [
    { line: "pico queue work emails -c 8 -- ./send.sh", description: "run the script for each job, eight at a time" },
    { line: "pico queue work emails --until-empty -- jq -r .to", description: "print a field of each job, then exit" },
  ],
  run: work,
};

async function work(call: CommandCall): Promise<number> {
  const { values, self } = call;
  const [queueName = "", program = "", ...programArguments] = call.operands;
  const concurrency = values.number("--concurrency", 1, WORK_CONCURRENCY_MAX) ?? 1;
  const timeoutMs = readDuration(values, "--timeout", 1, QUEUE_DELAY_MS_MAX);
  const leaseMs = readDuration(values, "--lease", QUEUE_LEASE_MS_MIN, QUEUE_LEASE_MS_MAX);
  const snoozeMs = readDuration(values, "--snooze", 0, QUEUE_DELAY_MS_MAX) ?? null;
  const notice = new OutageNotice(self, readRetryMs(values, OFFSET_MAX));
  const queues = [queueName, ...values.list("--then").map(({ text }) => text)];
  const command = new MessageCommand(self, findProgram(call, program), programArguments, snoozeMs);
  const stopping = new AbortController();
  let exitCode = 0;
  self.onStopSignal(() => {
    if (stopping.signal.aborted) {
      exitCode = EXIT_CODE_INTERRUPTED;
      command.endAll();
    } else if (command.runningCount > 0) printNote(self, "waiting for the running commands; press Ctrl-C again to end them");
    stopping.abort();
  });
  // The commands have their own process groups, so they would outlive a worker that the signal ends, and their jobs would run twice.
  self.onReloadSignal?.(() => {
    // Under nohup, neither is a terminal.
    if (self.isOutputTerminal || self.isErrorsTerminal) stopping.abort();
    else printNote(self, "ignoring SIGHUP, because the output is not a terminal; send SIGTERM to stop the worker");
  });
  const onError = (error: unknown, message: QueueMessage | null): void => {
    // The program cannot be started, which would use up the attempts of every message.
    if (error instanceof PicoError) throw error;
    if (message === null) {
      // The notice reports an outage.
      if (isMissingQueue(error)) printNote(self, messageOf(error));
      return;
    }
    printNote(self, `${headingOf(error, message)}: ${messageOf(error)}`);
    // A server that has no references has no command for a single job either.
    if (message.ref !== "") printNote(self, describeJob(error, message));
  };
  const options = {
    concurrency,
    untilEmpty: values.isOn("--until-empty"),
    untilIdle: values.isOn("--until-idle"),
    fair: values.isOn("--fair"),
    signal: stopping.signal,
    onError,
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
    ...(leaseMs === undefined ? {} : { leaseMs }),
  };
  try {
    await withQueue(call, ({ client }) => client.work(queues, (message, queue) => command.run(message, queue, client), options), notice);
  } finally {
    await command.whenIdle();
  }
  return exitCode;
}

/** Returns what precedes the error in its line. Scripts may match it. */
function headingOf(error: unknown, { attempt, label }: QueueMessage): string {
  return error instanceof JobWarning ? `message ${label}` : `attempt ${attempt} of message ${label} failed`;
}

/** Names the job as `pico queue job` takes it. It avoids the words of the heading, so that a script that counts those is not misled. */
function describeJob(error: unknown, message: QueueMessage): string {
  const job = `job ${message.ref} of queue ${message.queue}`;
  const fate = error instanceof JobWarning ? null : consequenceOf(message);
  return fate === null ? `that is ${job}` : `${job} ${fate}`;
}

/** Fails before a message is received, so that a typing error costs no attempts. */
function findProgram({ self }: CommandCall, program: string): string {
  const name = program.includes("/") ? resolve(self.workingDirectory, program) : program;
  const path = program === "" ? null : Bun.which(name, { PATH: self.environment.PATH ?? "" });
  if (path !== null) return path;
  const remedy = /\s/.test(program)
    ? "give the program and its arguments as separate words, or use -- sh -c 'COMMAND LINE'"
    : program.includes("/")
      ? "check the path, and that the file is executable (chmod +x)"
      : `it is not in PATH; for a file in this directory, write ./${program}`;
  throw new PicoError("settings", `cannot run ${JSON.stringify(program)}: ${remedy}`, { flag: "COMMAND" });
}
