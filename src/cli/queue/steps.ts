/** `pico queue steps` and `pico queue signal`. */

import { depthOf, isJson } from "../../lib/encoding/json-text.ts";
import { PicoError } from "../../lib/errors.ts";
import { type JobStep, STEP_NAME_CHARACTERS_MAX, STEP_VALUE_DEPTH_MAX } from "../../wire/jobs.ts";
import { quoteInput } from "../../wire/quote-input.ts";
import { RETRY_FLAG } from "../connection/client-flags.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { escapeField } from "../output/escaped-bytes.ts";
import { printLines } from "../output/stream-lines.ts";
import { compactJson, parseExactJson } from "./exact-json.ts";
import { JOB_OPERANDS, withJob } from "./job-command.ts";

export const QUEUE_STEPS_COMMAND: CommandDefinition = {
  name: "steps",
  summary: "list a job's steps, waits and signals",
  description: [
    "Prints them oldest first, in five columns that tabs separate: when it was stored, its type, its name, when a wait or a sleep " +
      "ends at the latest, and its value as JSON. The types are step, sleep, wait, signal and elapsed.",
    "A job that has ended has none, but a dead letter keeps them.",
  ],
  operands: JOB_OPERANDS,
  flags: [defineCallFlag("--json", null, "print one JSON object per line", null), RETRY_FLAG],
  isClient: true,
  examples: [{ line: 'pico queue steps orders "$ref"', description: "show how far a job has come" }],
  run(call) {
    const format = call.values.isOn("--json") ? toJson : toLine;
    return withJob(call, async (job) => {
      for (const step of await job.steps({ parse: compactJson })) await printLines(call.self, [format(step)]);
    });
  },
};

export const QUEUE_SIGNAL_COMMAND: CommandDefinition = {
  name: "signal",
  summary: "send a signal to a job",
  description: [
    "Ends the job's wait of this name, now or when the job gets there. The first signal of a name counts, and it is safe to repeat.",
    "The exit code is 1 if it is too late: the job has ended, or that wait has timed out or got another value.",
  ],
  operands: [
    ...JOB_OPERANDS,
    { name: "NAME", help: "the name that the job passes to waitFor" },
    { name: "VALUE", help: "what waitFor returns, as JSON; null if it is left out", isOptional: true },
  ],
  flags: [RETRY_FLAG],
  isClient: true,
  examples: [
    { line: 'pico queue signal orders "$ref" approval true', description: "approve an order" },
    { line: `pico queue signal orders "$ref" coupon '"SPRING"'`, description: "send a string, which JSON puts in double quotes" },
  ],
  run(call) {
    const [, , name = "", json = "null"] = call.operands;
    checkName(name);
    const value = readValue(json);
    return withJob(call, async (job) => {
      if (await job.signal(name, value)) return call.self.errors.write("accepted=true\n");
      const reason = "the job has ended, or that wait has timed out or got another value; see pico queue job and pico queue steps";
      throw new PicoError("conflict", `the signal ${quoteInput(name)} is too late: ${reason}`);
    });
  },
};

function checkName(name: string): void {
  if (name !== "" && name.length <= STEP_NAME_CHARACTERS_MAX) return;
  const remedy = `pass the name of the job's wait, which has 1 to ${STEP_NAME_CHARACTERS_MAX}`;
  throw new PicoError("settings", `NAME ${quoteInput(name)} has ${name.length} characters; ${remedy}`, { flag: "NAME" });
}

function readValue(json: string): unknown {
  const depth = depthOf(json);
  if (depth > STEP_VALUE_DEPTH_MAX) {
    const problem = `VALUE is nested ${depth} levels deep, and the limit is ${STEP_VALUE_DEPTH_MAX}`;
    throw new PicoError("settings", `${problem}; flatten it, or pass its JSON as a string`, { flag: "VALUE" });
  }
  if (isJson(json)) return parseExactJson(json);
  const remedy = `pass a value such as true or '{"id": 7}', and a string with its double quotes, as in '"yes"'`;
  throw new PicoError("settings", `VALUE ${quoteInput(json)} is not JSON; ${remedy}`, { flag: "VALUE" });
}

/** Here and in `toLine`, the step's value is JSON text. */
function toJson(step: JobStep): string {
  const members = Object.entries(step).map(([name, member]) => `"${name}":${name === "value" ? member : JSON.stringify(member)}`);
  return `{${members.join(",")}}`;
}

function toLine({ atMs, type, name, ms, value }: JobStep): string {
  const until = ms === undefined ? "-" : new Date(atMs + ms).toISOString();
  const json = value === undefined ? "-" : String(value);
  return [new Date(atMs).toISOString(), type, escapeField(name), until, escapeField(json)].join("\t");
}
