/** `pico erase`: erases the records of some keys, and follows that to its end. */
import { Transport } from "../../client/http/transport.ts";
import { ErasureRequests, hasReached } from "../../client/pico/erasure.ts";
import { picoError } from "../../client/pico/errors.ts";
import { OFFSET_MAX } from "../../domain/limits.ts";
import { PicoError } from "../../lib/errors.ts";
import { ERASURE_MILESTONES, type ErasureMilestone, type ErasureStatus } from "../../wire/erasure.ts";
import { readClientSettings, toClientOptions } from "../connection/client-flags.ts";
import { parseStreamOperand } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import { type CommandCall, type CommandDetails, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { unsupported } from "../framework/format-error.ts";
import { printNote } from "../framework/print-note.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { promptYesOrNo } from "../framework/prompt-yes-or-no.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { printLines } from "../output/stream-lines.ts";
import { readErasedKeys } from "./erased-keys.ts";

/** How long a command without keys looks for some on stdin. A parent process may keep that open without ever writing. */
const INPUT_WAIT_MS = 1000;

export const ERASE_COMMAND: CommandDetails = {
  description: [
    "Erases every record so far that has one of the keys, with its payload and its row in the table. Writers and readers go on, and " +
      "other records keep their positions. It cannot be undone, so on a terminal it asks first.",
    'Prints "started", then "unreadable" once no request returns the records, and "gone" once their bytes are deleted. On stderr it ' +
      "lists the copies that it has reached, such as dead letters, and those that it has not, such as backups. The server goes on if the command is stopped.",
    "Without a key, it follows the latest erasure. Each erasure reads the whole stream, so pass many keys at once.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    { ...defineCallFlag("--key", "KEY", "erase the records with this key; can be repeated", null), short: "-k", isRepeatable: true },
    { ...defineCallFlag("--file", "PATH", "take keys from this file, one on each line; - is stdin", null), isRepeatable: true },
    defineCallFlag("--base64", null, "all keys are in base64, as pico read --json shows binary ones", null),
    defineCallFlag("--until", ERASURE_MILESTONES.join("|"), `the milestone to wait for: ${ERASURE_MILESTONES.join(", ")}`, "gone"),
    defineCallFlag("--yes", null, "do not ask on a terminal", null),
  ],
  isClient: true,
  examples: [
    { line: "pico erase /signups --key c2 --key c9", description: "erase two customers" },
    { line: "pico erase /signups --file keys.txt --until unreadable", description: "erase a list, and do not wait for the bytes to go" },
    { line: "pico erase /signups", description: "follow the latest erasure" },
  ],
  async run(call) {
    const { operands, values, self } = call;
    const name = parseStreamOperand(operands[0] ?? "");
    const until = values.choice("--until", ERASURE_MILESTONES) ?? "gone";
    const settings = await readClientSettings(values, self);
    if (settings.protocol === "ds") throw unsupported("Durable Streams cannot erase records; use --protocol pico");
    const keys = await readErasedKeys(values, self);
    const transport = new Transport(toClientOptions(settings, new OutageNotice(self, OFFSET_MAX)), picoError);
    const erasures = new ErasureRequests(transport, name);

    if (keys !== null)
      await confirm(call, `Erase the records of ${countKeys(keys.length)} from ${name} at ${settings.endpoint} permanently?`);
    const status = keys === null ? await findLatest(self, erasures, name) : await start(self, erasures, keys);
    await follow(self, erasures, status, until);
    return 0;
  },
};

async function confirm({ values, self }: CommandCall, question: string): Promise<void> {
  const { input, isOutputTerminal, isErrorsTerminal } = self;
  if (values.isOn("--yes") || !(input.isTerminal || isOutputTerminal || isErrorsTerminal)) return;
  if (!input.isTerminal || !isErrorsTerminal) {
    const redirected = input.isTerminal ? "stderr" : "stdin";
    throw new PicoError("settings", `${redirected} is redirected, so the erasure cannot be confirmed; add --yes`, { flag: "--yes" });
  }
  if (!(await promptYesOrNo(self, toPlainLine(question))))
    throw new PicoError("conflict", "the erasure was not confirmed, so nothing was erased");
}

function start(self: ProgramProcess, erasures: ErasureRequests, keys: readonly Uint8Array[]): Promise<ErasureStatus> {
  const printChange = changePrinter(self);
  const onStatus = (other: ErasureStatus): void => printChange(`waiting for erasure ${other.id} to finish first: ${describeStage(other)}`);
  return erasures.start(keys, { onStatus });
}

async function findLatest(self: ProgramProcess, erasures: ErasureRequests, name: string): Promise<ErasureStatus> {
  // The "gone" of an earlier erasure would be taken for that of these keys.
  if (await hasInput(self)) {
    throw new PicoError("settings", "stdin has data, but no key was given; add --file - to read the keys from it", { flag: "--file" });
  }
  const status = await erasures.latest(undefined);
  if (status === null) throw new PicoError("not_found", `nothing was ever erased from ${name}; pass --key or --file to start an erasure`);
  const startedAt = new Date(status.startedAtMs).toISOString();
  printNote(self, `no key was given, so nothing new is erased; following the erasure of ${countKeys(status.keyCount)} from ${startedAt}`);
  return status;
}

async function hasInput({ input, clock }: ProgramProcess): Promise<boolean> {
  if (input.isTerminal) return false;
  const silence = Promise.withResolvers<number>();
  const timer = clock.schedule(INPUT_WAIT_MS, () => silence.resolve(0));
  try {
    return (await Promise.race([input.read(new Uint8Array(1)), silence.promise])) > 0;
  } finally {
    timer.cancel();
  }
}

async function follow(self: ProgramProcess, erasures: ErasureRequests, first: ErasureStatus, until: ErasureMilestone): Promise<void> {
  const printChange = changePrinter(self);
  const printedPlaces = new Set<string>();
  let hasMatchedNothing = false;
  const printPlaces = ({ reached, unreached }: ErasureStatus): void => {
    for (const line of [...reached.map((place) => `reached: ${place}`), ...unreached.map((place) => `not reached: ${place}`)]) {
      if (!printedPlaces.has(line)) printNote(self, line);
      printedPlaces.add(line);
    }
  };
  const onStatus = (status: ErasureStatus): void => {
    const isUnreadable = hasReached(status, "unreadable");
    // Until then, the server has yet to learn what the queues have.
    if (isUnreadable || until === "started") printPlaces(status);
    if (status.note !== "") printChange(describeStage(status));
    hasMatchedNothing = isUnreadable && status.recordCount === 0 && status.reached.length === 0;
  };

  await printLines(self, [`started id=${first.id} keys=${first.keyCount}`]);
  onStatus(first);
  let status = first;
  for (const milestone of ERASURE_MILESTONES.slice(1, ERASURE_MILESTONES.indexOf(until) + 1)) {
    status = await erasures.waitUntil(status, milestone, { onStatus });
    await printLines(self, [`${milestone} records=${status.recordCount}`]);
    if (milestone === "unreadable" && hasMatchedNothing) {
      const causes = "a key may be mistyped, its records may be trimmed or erased already, or they may have the id only in their body";
      printNote(self, `no record matched: ${causes}. A fork may share them with its source; pico read --long shows their keys`);
      printNote(self, "a job's id is not its key, which pico queue job QUEUE ID --json shows; a job that has no key cannot be erased");
      printNote(self, "the count leaves out trimmed records and the rows of a table, which are erased too");
    }
  }
}

function describeStage({ stage, note, isFailing }: ErasureStatus): string {
  if (isFailing) return `stage ${stage} is failing, and will be tried again: ${note}`;
  return note === "" ? `stage ${stage}` : `stage ${stage}: ${note}`;
}

/** Returns a function that prints a note unless it repeats the previous one. */
function changePrinter(self: ProgramProcess): (note: string) => void {
  let previous = "";
  return (note) => {
    if (note !== previous) printNote(self, note);
    previous = note;
  };
}

function countKeys(count: number): string {
  return count === 1 ? "1 key" : `${count} keys`;
}
