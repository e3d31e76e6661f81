/** Prepares the rerun of a job that the driver has rejected, and checks what the new job's handler sees of the old one. */
import { isStreamError, type PicoJob } from "../../../src/client/index.ts";
import { NEXT_SUFFIX } from "../../../src/wire/jobs.ts";
import { isOfCall, keptRecords, listedNames, nameOf, needsForce, openCalls } from "../../services/queues/model/reruns/rules.ts";
import type { Children } from "./children.ts";
import { beforeFirstError, History, ofType } from "./history.ts";
import { type Block, isCall } from "./program.ts";

/** The server's clock may differ a little from that of the worker. */
const CLOCK_ERROR_MS = 100;

export interface PlannedRerun {
  readonly from: string | undefined;
  /** The new body, if there is one. */
  readonly value: Block | undefined;
  /** That of the new job. */
  readonly history: History;
  readonly needsForce: "yes" | "no" | "open";
}

/** Chooses the step, and lets the children of the earlier calls end. Those that are not running can do so only after the rerun. */
export async function planRerun(jobUrl: string, dead: History, children: Children): Promise<PlannedRerun> {
  const [{ fromShare, edits }, ...laterReruns] = dead.case.reruns;
  const records = (await (await fetch(`${jobUrl}/steps?marks=true`)).json()).steps;
  const names = [undefined, ...listedNames(records).filter((name) => !hasUnfinishedList(keptRecords(records, name)))];
  const from = names[Math.floor(fromShare * names.length)];
  const kept = keptRecords(records, from);
  for (const name of await children.answerWhileParentIsDead(openCalls(kept).map(nameOf))) {
    dead.violations.push({ law: 24, text: `${name} started while its parent was dead` });
  }

  const { seed, program } = dead.case;
  // A new body is refused without a step to run it from.
  const isEdited = edits && from !== undefined;
  const value: Block | undefined = isEdited ? [...program, { op: "step", name: `added step ${program.length}`, ms: 0 }] : undefined;
  const history = new History({ seed, program: value ?? program, reruns: laterReruns }, { of: dead, from, kept, atMs: Date.now() });
  for (const { name } of kept.filter(({ type, took }) => type === "signal" && took === undefined))
    history.signals.set(name, dead.signals.get(name));
  for (const child of history.children) child.mayEnd = isKept(history, child.call);
  return { from, value, history, needsForce: hasTimeoutBeforeMessage(records) ? "open" : needsForce(records, from) };
}

/** Reruns the job, and returns the new reference. It uses `force` only after a refusal. */
export async function rerunAsPlanned(job: PicoJob, dead: History, { from, value, needsForce }: PlannedRerun): Promise<string> {
  try {
    const ref = await job.rerun({ from, value });
    if (needsForce === "yes") dead.violations.push({ law: 25, text: `the rerun from ${from} was accepted without force` });
    return ref;
  } catch (error) {
    if (!isStreamError(error, "bad_request")) throw error;
    if (needsForce === "no") dead.violations.push({ law: 25, text: `the rerun from ${from} was refused: ${error.message}` });
    return job.rerun({ from, value, force: true });
  }
}

/** Every rerun keeps the timeout of such a `next`, so it is not a failure that the rerun could forget. */
function hasTimeoutBeforeMessage(records): boolean {
  const lastMessageAt = records.findLastIndex(({ took }) => took !== undefined);
  return records.some(({ type, name }, at) => type === "elapsed" && name.endsWith(NEXT_SUFFIX) && at < lastMessageAt);
}

/** The old worker may still be sending the children of such a call. Whether it stores them before the rerun is a matter of chance. */
function hasUnfinishedList(records): boolean {
  return records.filter(isOfCall).some((part) => !records.some(({ name }) => name === nameOf(part)));
}

/** Whether the rerun has kept the result of this leaf. */
function isKept({ rerun }: History, name: string): boolean {
  return rerun.kept.some((record) => record.name === name && ["step", "failed", "call", "signal", "elapsed"].includes(record.type));
}

export function repeatedKeptSteps(history: History): string[] {
  const { events, children, rerun } = history;
  const ran = ofType(events, "run").filter(({ name }) => isKept(history, name));
  const sent = children.filter(({ call, refs }) => isKept(history, call) && refs.size > 0);
  const changed = ofType(events, "result").filter(({ name, value }) => {
    const record = rerun.kept.find((each) => each.name === name && ["step", "signal", "elapsed"].includes(each.type));
    return record !== undefined && !isCall(history.instructions.get(name)) && value !== (record.value ?? null);
  });
  return [
    ...[...ran, ...sent].map(({ name }) => `${name} ran again`),
    ...changed.map(({ name, value }) => `${name} returned ${value} instead of its kept value`),
  ];
}

export function usedLaterValues(history: History): string[] {
  const { events, signals, rerun } = history;
  const ownValuesOf = (name: string) => ofType(events, "begin").map(({ delivery }) => `${name} of ${delivery}`);
  const isNew = ({ name, value, atMs }) => {
    const leaf = history.instructions.get(name);
    if (leaf.op === "step") return ownValuesOf(name).includes(value);
    if (isCall(leaf)) return history.childrenOf(name).every(({ refs }) => refs.size > 0);
    if (leaf.op !== "sleep" && leaf.op !== "wait") return true;
    return value === null ? atMs + CLOCK_ERROR_MS >= rerun.atMs + leaf.ms : value === signals.get(name)?.value;
  };
  const stale = ofType(events, "result").filter((result) => !isKept(history, result.name) && !isNew(result));
  return stale.map(({ name, value }) => `${name} returned ${value} from the old job`);
}

/** The first step of a race's sequel shows who won. */
export function changedKeptWinners(history: History): string[] {
  const winners = ofType(history.deliveries.flatMap(beforeFirstError), "winner");
  const changed = winners.filter(({ name, value }) => {
    const keptSequels = history.instructions.get(name).sequels.map(([first]) => isKept(history, first.name));
    return keptSequels.includes(true) && !keptSequels[value];
  });
  return changed.map(({ name }) => `${name} has another winner after the rerun`);
}

export function ignoredBody({ case: { program }, events, succeededIn }: History): string[] {
  const { name } = program.at(-1);
  return succeededIn !== null && !ofType(events, "result").some((result) => result.name === name) ? [`${name} never returned`] : [];
}
