/** Checks what the handlers of the jobs with steps saw against the signals that were accepted. */
import type { FlowEvent, SentFlow } from "./flow.ts";

export function findFlowProblems(sent: readonly SentFlow[], events: readonly FlowEvent[]): string[] {
  const eventsByJob = Map.groupBy(events, ({ job }) => job);
  return sent.flatMap((flow) => findProblems(flow, eventsByJob.get(flow.job) ?? []).map((problem) => `job ${flow.job} ${problem}`));
}

function findProblems({ accepted }: SentFlow, events: readonly FlowEvent[]): string[] {
  const problems = events.some(({ event }) => event === "finished") ? [] : ["has not finished"];
  const values = new Map<string | undefined, FlowEvent["value"]>();
  for (const { event, name, value } of events) {
    if (event !== "got") continue;
    if (values.has(name) && values.get(name) !== value) problems.push(`got ${values.get(name)} for ${name}, and later ${value}`);
    values.set(name, value);
  }
  for (const { name, value } of accepted) {
    if (values.get(name) !== value) problems.push(`got ${values.get(name)} for ${name}, although ${value} was accepted`);
  }
  return problems;
}

/** Repeats are allowed. One after the value was stored takes a worker that is paused between the check of its lease and the call. */
export function describeRepeats(events: readonly FlowEvent[]): string {
  const started = new Set<string>();
  const stored = new Set<string>();
  let repeatCount = 0;
  let lateCount = 0;
  for (const { job, event, name } of events) {
    const step = `${job} ${name}`;
    if (event === "got") stored.add(step);
    if (event !== "started") continue;
    if (started.has(step)) repeatCount += 1;
    if (stored.has(step)) lateCount += 1;
    started.add(step);
  }
  return `${started.size} steps, ${repeatCount} repeated calls, ${lateCount} calls after a handler had got the value`;
}
