/** Loads in the Python client. Each has a process and a client of its own. */
import type { History, HistoryRules } from "../history.ts";
import type { Traffic } from "../traffic.ts";
import { PythonClient, type PythonTarget } from "./python-client.ts";
import { LONG_POLL_MS, readAgainAtTheEnd, WORKER_POLL_MS } from "./reading.ts";

/** As in `python_client.py`. */
const KEY_COUNT = 8;
const PARTITION_COUNT = 3;
const OF_JOBS: HistoryRules = { writes: "retried", reader: "worker", pollMs: WORKER_POLL_MS };

/** Appends, a live reader, sends and a worker. */
export async function python(traffic: Traffic): Promise<void> {
  const stream = traffic.addHistory("/python", { writes: "retried", reader: "follower", pollMs: LONG_POLL_MS });
  const queue = traffic.addHistory("python-jobs", OF_JOBS);
  await traffic.client.stream(stream.name).create();
  await traffic.client.queue(queue.name).create();
  await drive(traffic, [
    ["stream", stream],
    ["queue", queue],
  ]);
  readAgainAtTheEnd(traffic, stream);
}

/** Appends to a topic, a group's member, and waits for results. */
export async function pythonGroupAndResults(traffic: Traffic): Promise<void> {
  const group = traffic.addHistory("/python-grouped", { writes: "retried", reader: "group", pollMs: LONG_POLL_MS, keyCount: KEY_COUNT });
  const results = traffic.addHistory("python-results", OF_JOBS);
  await traffic.client.topic(group.name).create({ partitions: PARTITION_COUNT });
  await traffic.client.queue(results.name).create();
  await drive(traffic, [
    ["group", group],
    ["results", results],
  ]);
  readAgainAtTheEnd(traffic, group);
}

async function drive(traffic: Traffic, histories: readonly (readonly [PythonTarget, History])[]): Promise<void> {
  const names = Object.fromEntries(histories.map(([target, history]) => [target, history.name]));
  const client = await PythonClient.start({ ...traffic.entrance, names });
  traffic.inBackground(`the Python client of ${Object.values(names).join(" and ")}`, (signal) => {
    signal.addEventListener("abort", () => void client[Symbol.asyncDispose]());
    return client.ended;
  });
  for (const [target, history] of histories) {
    client.onDelivered(target, (number, place) => history.deliver(number, place));
    traffic.repeat(() => history.write((number) => client.write(target, number)));
  }
}
