/**
 * Two workers that each serve all of many queues, one in their order and one fairly. Most of the queues stay empty. One is fair, and its
 * jobs have keys and priorities.
 */
import type { PicoQueue, QueueMessage } from "../../../../../src/client/index.ts";
import { eventually } from "../../../../support/eventually.ts";
import type { History } from "../history.ts";
import type { Traffic } from "../traffic.ts";
import { WORKER_POLL_MS } from "./reading.ts";

const PLAIN_QUEUES = ["many-first", "many-last"] as const;
const FAIR_QUEUE = "many-fair";
const EMPTY_QUEUES = Array.from({ length: 9 }, (_, at) => `many-empty-${at}`);
const QUEUES = [PLAIN_QUEUES[0], FAIR_QUEUE, ...EMPTY_QUEUES, PLAIN_QUEUES[1]];
const FAIR_JOBS_PER_ROUND = 3;
/** It is well above the workers' slots, so the jobs that were delivered to a lost node do not stop a sender. */
const BACKLOG_MAX = 30;
/** A job that was delivered to a lost node ends only after its lease. */
const END_MS_MAX = 120_000;

export async function manyQueues(traffic: Traffic): Promise<void> {
  const { client } = traffic;
  await Promise.all(QUEUES.map((name) => client.queue(name).create(name === FAIR_QUEUE ? { fair: true } : {})));
  const histories = new Map<string, History>();
  const addHistory = (name: string): History => {
    const history = traffic.addHistory(name, { writes: "retried", reader: "worker", pollMs: WORKER_POLL_MS });
    histories.set(name, history);
    traffic.atTheEnd(() => checkEndedOnce(client.queue(name), history));
    return history;
  };

  for (const name of PLAIN_QUEUES) {
    const queue = client.queue<number>(name);
    const history = addHistory(name);
    traffic.repeat(async () => {
      if (hasRoom(history)) await history.write((number) => queue.send(number));
    });
  }
  const fairQueue = client.queue<number>(FAIR_QUEUE);
  const fairHistory = addHistory(FAIR_QUEUE);
  const sendFair = (number: number) => fairQueue.send(number, { key: `tenant-${number % 4}`, priority: (number % 5) - 2 });
  traffic.repeat(async () => {
    if (hasRoom(fairHistory)) await fairHistory.writeBatch(FAIR_JOBS_PER_ROUND, (numbers) => Promise.all(numbers.map(sendFair)));
  });

  const handle = (job: QueueMessage<number>, queue: string): void => histories.get(queue)?.deliver(job.json(), job.ref);
  for (const fair of [false, true]) {
    const name = fair ? "the fair worker of many queues" : "the worker of many queues";
    traffic.inBackground(name, (signal) => client.work<number>(QUEUES, handle, { concurrency: 4, fair, signal }));
  }
}

/** On a slow machine, senders that did not pause would rightly starve the low priorities and the last queue. */
function hasRoom(history: History): boolean {
  return history.missingBelow(history.nextNumber).length < BACKLOG_MAX;
}

async function checkEndedOnce(queue: PicoQueue, history: History): Promise<void> {
  const isEmpty = async (): Promise<boolean> => {
    const { ready, leased, delayed } = await queue.describe();
    return ready + leased + delayed === 0;
  };
  await eventually(`all jobs of ${queue.name} have ended`, isEmpty, END_MS_MAX, 100);
  const { succeeded, dead } = await queue.describe();
  if (succeeded === history.acknowledgedCount && dead === 0) return;
  throw new Error(`${queue.name} got ${history.acknowledgedCount} jobs, but ${succeeded} have succeeded and ${dead} are dead`);
}
