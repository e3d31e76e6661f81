/** Runs the task that the arguments name, and prints its CPU time and the tally of the events that it has handled. */
import { readFileSync } from "node:fs";

export const BATCH_EVENTS = 1000;

export const input = JSON.parse(process.argv[3]);

export const events = readFileSync(input.file, "utf8")
  .trimEnd()
  .split("\n")
  .map((line) => JSON.parse(line));

export const tally = { count: 0, cents: 0 };

export function count(event) {
  tally.count += 1;
  tally.cents += event.cents;
}

export function* batches() {
  for (let at = 0; at < events.length; at += BATCH_EVENTS) yield events.slice(at, at + BATCH_EVENTS);
}

export async function runTask(tasks) {
  const before = process.cpuUsage();
  await tasks[process.argv[2]]();
  const { user, system } = process.cpuUsage(before);
  console.log(JSON.stringify({ cpuSeconds: (user + system) / 1e6, ...tally }));
}
