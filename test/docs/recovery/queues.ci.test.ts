/** Follows the runbooks for the jobs of a queue that was purged or deleted. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import type { Machine } from "./support/machine.ts";
import { RUNBOOK_MS_MAX, type Runbook, rehearse } from "./support/runbook.ts";
import { startWorkflow, workUntilAsleep } from "./support/workflow.ts";

const REUSED_ID = { "pico-message-id": "digest" };
const WINDOW_MS = 1000;

/** Makes the generation that the pages pass to `--at`. */
async function backUpBeforeAccident(machine: Machine): Promise<void> {
  const output = await machine.succeed("pico backup --to /mnt/backup/pico --keep 7");
  machine.alias("2030-01-31T03:00:00.412Z", /as of (\S+)/.exec(output)?.[1] ?? "");
}

/** Sends two jobs with one id, too far apart to be duplicates in a queue with a window of `WINDOW_MS`. */
async function sendWithReusedId(machine: Machine, source: string, first: string, second: string): Promise<void> {
  await machine.request("POST", source, first, REUSED_ID);
  await Bun.sleep(WINDOW_MS + 100);
  await machine.request("POST", source, second, REUSED_ID);
}

function whenTrimmed(machine: Machine, stream: string, start: number): Promise<void> {
  const isTrimmed = async () => (await machine.succeed(`pico head ${stream}`)).startsWith(`start=${start} `);
  return eventually(`${stream} is trimmed`, isTrimmed, RUNBOOK_MS_MAX);
}

/** Runs the next block, which is `pico open`, and then the one after it in a shell that has the printed `export` line. */
async function followOnOpenedBackup(runbook: Runbook, machine: Machine, heading: string): Promise<void> {
  await runbook.followNext(heading);
  const original = { ...machine.environment };
  for (const [, name = "", value] of machine.node.output.matchAll(/\b(PICO_ENDPOINT|PICO_TOKEN)=(\S+)/g)) {
    Object.assign(machine.environment, { [name]: value });
  }
  await runbook.followNext(heading);
  delete machine.environment.PICO_TOKEN;
  Object.assign(machine.environment, original);
  await machine.node.stop();
}

test(
  "purged jobs come back from a backup or from the source, even if they share an id, and later jobs stay",
  () =>
    rehearse("purged-queue.md", async (runbook, machine) => {
      await machine.startNode();
      await machine.succeed(`pico queue create emails --deduplication ${WINDOW_MS}ms`);
      await sendWithReusedId(machine, "/emails", "email 0", "email 1");
      await backUpBeforeAccident(machine);
      await machine.request("POST", "/emails", "an email that is in no backup");
      await machine.request("POST", "/_sys/queues/emails/purge");
      await machine.request("POST", "/emails", "sent since the purge");
      await whenTrimmed(machine, "/emails", 3);
      await machine.backUp();

      await runbook.follow("Find out where the jobs are");
      runbook.expectInLog("Symptom", machine.node.output);
      await runbook.follow("Append the jobs from a backup", "Check the result");

      await machine.append("/invoices", "finished long ago");
      await machine.succeed(`pico queue create invoices --trim off --deduplication ${WINDOW_MS}ms`);
      await sendWithReusedId(machine, "/invoices", "invoice 1", "invoice 2");
      await machine.request("POST", "/_sys/queues/invoices/purge");
      await machine.append("/invoices", "sent since the purge");
      await runbook.follow("If the source still has the jobs");
      // The source's other readers get no record twice.
      expect(await machine.succeed("pico head /invoices")).toStartWith("start=0 next=4 ");
    }),
  RUNBOOK_MS_MAX,
);

test(
  "a purged workflow goes on in a restored copy, with its reference and without a second charge",
  () =>
    rehearse("restored-jobs.md", async (runbook, machine) => {
      const copyUrl = "http://127.0.0.1:4447";
      await machine.startNode();
      const firstRef = await startWorkflow(machine);
      await backUpBeforeAccident(machine);
      await machine.request("POST", "/_sys/queues/trials/purge");

      await runbook.follow("Restore the copy", "Run the jobs");
      expect(await workUntilAsleep(machine, copyUrl)).toEqual([]);
      await runbook.follow("Check the result");

      const job = new PicoClient({ url: machine.real(copyUrl) }).queue("trials").job(firstRef);
      expect(await job.signal("approval", true)).toBe(true);
    }),
  RUNBOOK_MS_MAX,
);

test(
  "a purged dead letter runs again",
  () =>
    rehearse("purged-dead-letters.md", async (runbook, machine) => {
      await machine.startNode();
      await machine.succeed("pico queue create emails --attempts-max 1");
      await machine.request("POST", "/emails", "bounce", REUSED_ID);
      await machine.succeed("pico queue work emails --until-empty -- false");
      await backUpBeforeAccident(machine);
      await machine.succeed("pico queue purge emails --dead");

      await runbook.follow("Append the letters as jobs", "Check the result");
      runbook.expectInLog("Symptom", machine.node.output);
    }),
  RUNBOOK_MS_MAX,
);

test(
  "a deleted queue comes back with its settings and its jobs, and trims its source",
  () =>
    rehearse("deleted-queue.md", async (runbook, machine) => {
      const node = await machine.startNode();
      await machine.succeed("pico queue create emails --ordered --attempts-max 9");
      await machine.request("POST", "/emails", "email 0");
      await machine.request("POST", "/emails", "email 1");
      await backUpBeforeAccident(machine);
      await machine.request("DELETE", "/_sys/queues/emails");

      await runbook.follow("Symptom");
      runbook.expectInLog("Symptom", node.output);
      await runbook.followNext("Read the settings from the backup");
      await followOnOpenedBackup(runbook, machine, "Read the settings from the backup");
      await runbook.follow("Create the queue", "Bring the jobs back", "Check the result");
    }),
  RUNBOOK_MS_MAX,
);

test(
  "a deleted source comes back with its group's position, and no finished job runs again",
  () =>
    rehearse("deleted-source.md", async (runbook, machine) => {
      await machine.startNode();
      await machine.succeed("pico create /payments --partitions 2 --content-type text/plain; pico queue create billing --source /payments");
      await machine.request("POST", "/payments?partition=0", "payment 0");
      await machine.request("POST", "/payments?partition=0", "payment 1");
      await machine.succeed("pico queue work billing --until-empty -- true; pico group reset audit /payments --to end");
      await machine.request("POST", "/payments?partition=0", "payment 2");
      await machine.backUp();
      await machine.request("DELETE", "/payments");

      await runbook.follow("Symptom");
      await followOnOpenedBackup(runbook, machine, "Note the settings and the unfinished jobs");
      await runbook.follow("Copy the topic back", "Check the result");
    }),
  RUNBOOK_MS_MAX,
);
