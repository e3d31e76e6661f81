/**
 * Runs many cases at once, since each spends its time waiting.
 *
 * The cases share a worker, which is killed once. A case that asks for a kill after 700 ms is sent 700 ms before that moment, and a case
 * without a kill is sent after it.
 */
import { PicoClient, type QueueMessage } from "../../../src/client/index.ts";
import { Children } from "./children.ts";
import type { HandlerEvent } from "./events.ts";
import { KILL_AFTER_MS_MAX } from "./generate.ts";
import { History } from "./history.ts";
import { JobDriver } from "./job-driver.ts";
import { Mailbox } from "./mailbox.ts";
import { type Case, QUEUE_BACKOFF_MAX_MS } from "./program.ts";
import { startProxy } from "./proxy.ts";
import { planRerun, rerunAsPlanned } from "./reruns.ts";
import { startWorker } from "./workers.ts";

const QUEUE_SETTINGS = { leaseMs: 3000, backoffMs: 0, backoffMaxMs: QUEUE_BACKOFF_MAX_MS, attemptsMax: 100 };
const SEND_INTERVAL_MS = 30;

export interface Stage {
  readonly nodeUrl: string;
  readonly workerCommand: string[];
  readonly releasedWorkerCommand: string[];
}

export async function runBatch(stage: Stage, cases: Case[]): Promise<History[]> {
  const groups = Map.groupBy(
    cases,
    ({ isBegunByRelease = false, isJoinedByRelease = false, messages }) =>
      `${isBegunByRelease} ${isJoinedByRelease} ${messages === undefined}`,
  );
  const histories = await Promise.all(Array.from(groups.values(), (group) => runInOneQueue(stage, group)));
  return histories.flat();
}

/** The cases must ask for the same workers, and all or none of them must have messages. */
async function runInOneQueue(stage: Stage, cases: Case[]): Promise<History[]> {
  const [{ isBegunByRelease, isJoinedByRelease, messages }] = cases;
  const ordered = messages !== undefined;
  using proxy = await startProxy(stage.nodeUrl, cases[0].seed);
  const queueName = `handlers-${crypto.randomUUID()}`;
  const client = new PicoClient({ url: stage.nodeUrl });
  const queue = client.queue(queueName);
  const childQueue = client.queue(`${queueName}-children`);
  await Promise.all([queue.create({ ...QUEUE_SETTINGS, ordered }), childQueue.create(QUEUE_SETTINGS)]);

  /** The children of the latest job of each family, and by their parent's reference those of the jobs that have been rerun. */
  const families = new Map<string, Children>();
  const childrenOf = (message: QueueMessage) => {
    const parent = new TextDecoder().decode(message.headers.find(({ name }) => name === "pico-parent")?.value);
    return families.get(parent) ?? families.get(message.json().family);
  };
  const over = new AbortController();
  const childWorker = childQueue.work((message) => childrenOf(message).handle(message), {
    concurrency: 1000,
    signal: over.signal,
    // Children die and are cancelled on purpose.
    onError: () => {},
  });

  const listeners = new Map<string, (event: HandlerEvent) => void>();
  /** A job can start before its send has returned. */
  const earlyEvents: HandlerEvent[] = [];
  const onEvent = (event: HandlerEvent) => {
    if (listeners.has(event.job)) listeners.get(event.job)(event);
    else if (event.job) earlyEvents.push(event);
    else if (event.type === "exit") for (const listener of listeners.values()) listener(event);
  };
  const listen = (ref: string, listener: (event: HandlerEvent) => void) => {
    listeners.set(ref, listener);
    for (const event of earlyEvents) if (event.job === ref) listener(event);
  };
  const start = ({ isReleased = false, willBeKilled = false } = {}) => {
    const command = isReleased ? stage.releasedWorkerCommand : stage.workerCommand;
    return startWorker([...command, proxy.url, queueName], (event) => onEvent({ ...event, isReleased, willBeKilled }));
  };
  const runAfter = async (delayMs: number, tested: Case) => {
    const history = new History(tested);
    const family = crypto.randomUUID();
    const children = new Children(childQueue, family, history, over.signal);
    families.set(family, children);
    await Promise.all([Bun.sleep(delayMs), children.sendOriginals()]);
    const headers = [{ name: "family", value: family }];
    const ref = await queue.send(tested.program, { output: true, headers, key: ordered ? family : undefined });
    const mailbox = new Mailbox(queue, family, history, listen);
    mailbox.sendPlanned();
    await drive({ ref, sentRef: ref }, history, family, mailbox);
    await mailbox.finish();
    return history;
  };
  const drive = async ({ ref, sentRef }, history: History, family: string, mailbox: Mailbox): Promise<History> => {
    const children = families.get(family);
    const driver = new JobDriver(queue, { ref, sentRef }, history, children, mailbox);
    listen(ref, (event) => driver.onEvent(event));
    await driver.drive();
    if (!history.hasDied) return history;
    const plan = await planRerun(`${stage.nodeUrl}/_sys/queues/${queueName}/messages/${ref}`, history, children);
    families.set(ref, children).set(family, new Children(childQueue, family, plan.history, over.signal));
    const newRef = await rerunAsPlanned(queue.job(sentRef), history, plan);
    history.replacement = await drive({ ref: newRef, sentRef }, plan.history, family, mailbox);
    return history;
  };

  const { killed = [], spared = [] } = Object.groupBy(cases, ({ killAfterMs }) => (killAfterMs === undefined ? "spared" : "killed"));
  const firstWorker = await start({ isReleased: isBegunByRelease, willBeKilled: true });
  const runs = killed.map((tested) => runAfter(KILL_AFTER_MS_MAX - tested.killAfterMs, tested));
  await Bun.sleep(KILL_AFTER_MS_MAX);
  await firstWorker.kill();
  const laterWorkers = await Promise.all([start(), ...(isJoinedByRelease ? [start({ isReleased: true })] : [])]);
  runs.push(...spared.map((tested, index) => runAfter(index * SEND_INTERVAL_MS, tested)));
  return await Promise.all(runs).finally(() => {
    over.abort();
    return Promise.all([...laterWorkers.map((worker) => worker.kill()), childWorker]);
  });
}
