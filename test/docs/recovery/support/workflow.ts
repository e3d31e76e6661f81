/** A workflow that charges a customer and then sleeps for a day, for the runbooks that must not make it charge again. */
import { PicoClient } from "../../../../src/client/index.ts";
import { eventually } from "../../../support/eventually.ts";
import type { Machine } from "./machine.ts";

const DAY_MS = 86_400_000;

/** Runs a worker of the queue `trials` until one job is asleep. Returns the idempotency keys of the charges that it has made. */
export async function workUntilAsleep(machine: Machine, url = "http://127.0.0.1:4437"): Promise<string[]> {
  const queue = new PicoClient({ url: machine.real(url) }).queue("trials");
  const charges: string[] = [];
  const stopped = new AbortController();
  const worker = queue.work(
    async (message) => {
      await message.step("charge", () => charges.push(message.firstRef));
      await message.sleep("trial", DAY_MS);
    },
    { signal: stopped.signal },
  );
  try {
    await eventually("the job is asleep", async () => (await queue.describe()).delayed === 1);
  } finally {
    stopped.abort();
    await worker;
  }
  return charges;
}

/** Creates the queue `trials` with one job, and runs that until it sleeps. Returns the job's `firstRef`. */
export async function startWorkflow(machine: Machine): Promise<string> {
  await machine.succeed("pico queue create trials");
  await machine.request("POST", "/trials", "customer 7");
  const [firstRef] = await workUntilAsleep(machine);
  if (firstRef === undefined) throw new Error("the workflow has made no charge");
  return firstRef;
}
