/** Checks what becomes of the later jobs of a key, which a handler may take with `next`. Each takes the history of the key's first job. */
import { type History, type MessageHistory, ofType } from "./history.ts";

/** A job, with the jobs that have replaced it in reruns. */
interface Taker {
  readonly jobs: readonly History[];
  /** Its position among the messages, which is -1 for the key's first job. */
  readonly position: number;
  readonly hasSucceeded: boolean;
}

export function lostOrRepeatedMessages(history: History): string[] {
  const takers = takersOf(history);
  return history.messages.flatMap(({ name, program, status, ownRun }) => {
    const receivers = takers.filter(({ jobs }) => jobs.some((job) => receivedNames(job).includes(name)));
    if (status?.outcome === "succeeded") {
      if (receivers.length > 0) return [`${name} was taken, and also ran by itself`];
      return ownRun.deliveries.length === 0 ? [`${name} succeeded without a handler`] : [];
    }
    if (status?.outcome !== "taken") return [`${name} is ${status?.outcome ?? status?.state}`];
    if (program === null) return [`${name} was taken, although it is null`];
    if (ownRun.deliveries.length > 0) return [`${name} ran by itself, and was also taken`];
    const taker = takers.find(({ jobs }) => jobs.some(({ events }) => events.some(({ job }) => job === status.takenBy)));
    if (taker === undefined || receivers.some((each) => each !== taker)) return [`${name} is not with its taker ${status.takenBy}`];
    return taker.hasSucceeded && !receivedNames(taker.jobs.at(-1)).includes(name) ? [`${name} was taken, and then lost`] : [];
  });
}

export function reorderedMessages(history: History): string[] {
  const { messages } = history;
  if (messages.length === 0) return [];
  const positionOf = (name: string) => messages.findIndex((message) => message.name === name);
  const received = takersOf(history).flatMap(({ jobs }) => jobs.map(receivedNames));
  const inJobs = received.filter((names) => names.some((name, at) => at > 0 && positionOf(name) <= positionOf(names[at - 1])));
  const overtaking = messages.filter((message, at) => at > 0 && leftQueueAtMs(message) < leftQueueAtMs(messages[at - 1]));
  const ownRuns = messages.filter(({ ownRun }) => ownRun.deliveries.length > 0);
  const overlapping = ownRuns.filter((message, at) => at > 0 && leftQueueAtMs(message) < ownRuns[at - 1].status.endedAtMs);
  return [
    ...inJobs.map((names) => `a job has got ${names.join(", then ")}`),
    ...overtaking.map(({ name }) => `${name} has overtaken the message before it`),
    ...overlapping.map(({ name }) => `${name} ran while an earlier job of its key was unfinished`),
  ];
}

/** A dead job does not hold up its key, so its messages may have gone elsewhere. */
export function wrongTimeouts(history: History): string[] {
  const { messages, deaths, hasDied, cancelledAtMs } = history;
  if (deaths.length > 0 || hasDied || cancelledAtMs !== null) return [];
  return takersOf(history).flatMap(({ jobs: [job], position }) => {
    const texts: string[] = [];
    let waiting = position + 1;
    for (const { name, ms, value } of resultsOfNexts(job)) {
      if (value !== null) waiting = messages.findIndex((message) => message.name === value) + 1;
      const message = messages[waiting];
      if (value !== null || message === undefined || message.program === null) continue;
      // The wait starts after its first call, so it cannot be over before this.
      const untilMs = ofType(job.events, "call").find((call) => call.name === name).atMs + ms;
      if (message.acceptedAtMs + (message.delayMs ?? 0) < untilMs) texts.push(`${name} timed out although ${message.name} had come`);
    }
    return texts;
  });
}

function takersOf(history: History): Taker[] {
  const jobs = [history];
  for (let job = history.replacement; job !== null; job = job.replacement) jobs.push(job);
  const ofMessages = history.messages.map(({ ownRun, status }, position) => {
    return { jobs: [ownRun], position, hasSucceeded: status?.outcome === "succeeded" };
  });
  return [{ jobs, position: -1, hasSucceeded: jobs.at(-1).succeededIn !== null }, ...ofMessages];
}

/** In the order of the program, in which no two of them are concurrent. Law 3 says that each has one value. */
function resultsOfNexts({ instructions, events }: History) {
  const nexts = [...instructions.values()].filter(({ op }) => op === "next");
  return nexts.flatMap(({ name, ms }) => {
    const result = ofType(events, "result").find((event) => event.name === name);
    return result === undefined ? [] : [{ name, ms, value: result.value }];
  });
}

function receivedNames(job: History): string[] {
  return resultsOfNexts(job).flatMap(({ value }) => (value === null ? [] : [value]));
}

/** When it was taken, or its own handler first began. */
function leftQueueAtMs({ ownRun, status }: MessageHistory): number {
  return ownRun.deliveries[0]?.[0].atMs ?? status?.endedAtMs;
}
