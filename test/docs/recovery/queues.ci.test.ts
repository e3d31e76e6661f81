/** Follows the runbook for the jobs of a queue that was purged or deleted. */
import { expect, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { eventually } from "../../support/eventually.ts";
import type { Machine } from "./support/machine.ts";
import { RUNBOOK_MS_MAX, type Runbook, rehearseSections } from "./support/runbook.ts";
import { startWorkflow, workUntilAsleep } from "./support/workflow.ts";

const REUSED_ID = { "pico-message-id": "digest" };

/** Makes the generation that the page passes to `--at`. */
async function backUpBeforeAccident(machine: Machine): Promise<void> {
  const output = await machine.succeed("pico backup --to /mnt/backup/pico --keep 7");
  machine.alias("2030-01-31T03:00:00.412Z", /as of (\S+)/.exec(output)?.[1] ?? "");
}

/** Sends two jobs with one id. Both can be unfinished only in a queue that drops no duplicates. */
async function sendWithReusedId(machine: Machine, source: string, first: string, second: string): Promise<void> {
  await machine.request("POST", source, first, REUSED_ID);
  await machine.request("POST", source, second, REUSED_ID);
}

function whenTrimmed(machine: Machine, stream: string, start: number): Promise<void> {
  const isTrimmed = async () => (await machine.succeed(`pico head ${stream}`)).startsWith(`start=${start} `);
  return eventually(`${stream} is trimmed`, isTrimmed, RUNBOOK_MS_MAX);
}

/** Returns the state and the body of each job. */
function listJobs(machine: Machine, queue: string): Promise<string> {
  return machine.succeed(`set -o pipefail; pico queue jobs ${queue} | cut -f 2,6`);
}

/** Runs the page's `pico open`, and then `inspect` in a shell that has the printed `export` line. */
async function withOpenedBackup(runbook: Runbook, machine: Machine, inspect: () => Promise<void>): Promise<void> {
  await runbook.followNext("old-settings");
  const original = { ...machine.environment };
  for (const [, name = "", value] of machine.node.output.matchAll(/\b(PICO_ENDPOINT|PICO_TOKEN)=(\S+)/g)) {
    Object.assign(machine.environment, { [name]: value });
  }
  await inspect();
  delete machine.environment.PICO_TOKEN;
  Object.assign(machine.environment, original);
  await machine.node.stop();
}

test(
  "purged jobs come back from a backup or from the source, even if they share an id, and later jobs stay",
  () =>
    rehearseSections(
      "lost-jobs.md",
      ["audit-log", "choose-backup", "bring-jobs-back", "from-backup", "from-source"],
      async (runbook, machine) => {
        await machine.startNode();
        await machine.succeed("pico queue create emails --deduplication 0");
        await sendWithReusedId(machine, "/emails", "email 0", "email 1");
        await backUpBeforeAccident(machine);
        await machine.request("POST", "/emails", "an email that is in no backup");
        await machine.request("POST", "/_sys/queues/emails/purge");
        await machine.request("POST", "/emails", "sent since the purge");
        await whenTrimmed(machine, "/emails", 3);
        await machine.backUp();

        runbook.expectInLog("audit-log", machine.node.output);
        await runbook.follow("choose-backup", "bring-jobs-back", "from-backup");
        expect(await listJobs(machine, "emails")).toBe("ready\tsent since the purge\nready\temail 0\nready\temail 1\n");

        await machine.append("/invoices", "finished long ago");
        await machine.succeed("pico queue create invoices --source /invoices --trim off --deduplication 0");
        await sendWithReusedId(machine, "/invoices", "invoice 1", "invoice 2");
        await machine.request("POST", "/_sys/queues/invoices/purge");
        await machine.append("/invoices", "sent since the purge");
        await runbook.follow("from-source");
        expect(await listJobs(machine, "invoices-again")).toBe("ready\tinvoice 1\nready\tinvoice 2\n");
        expect(await machine.succeed("pico queue delete invoices-again")).toBe("deleted=true\n");
        // The source's other readers get no record twice.
        expect(await machine.succeed("pico head /invoices")).toStartWith("start=0 next=4 ");
      },
    ),
  RUNBOOK_MS_MAX,
);

test(
  "a purged workflow goes on in a restored copy, with its reference and without a second charge",
  () =>
    rehearseSections("lost-jobs.md", ["on-restored-copy"], async (runbook, machine) => {
      const copyUrl = "http://127.0.0.1:4447";
      await machine.startNode();
      const firstRef = await startWorkflow(machine);
      await backUpBeforeAccident(machine);
      await machine.request("POST", "/_sys/queues/trials/purge");

      await runbook.follow("on-restored-copy");
      expect(await workUntilAsleep(machine, copyUrl)).toEqual([]);
      const jobs = await machine.succeed(`pico queue jobs trials --endpoint ${copyUrl} | cut -f 2,6,10,11`);
      expect(jobs).toBe("delayed\tcustomer 7\tsleep\ttrial\n");

      const job = new PicoClient({ url: machine.real(copyUrl) }).queue("trials").job(firstRef);
      expect(await job.signal("approval", true)).toBe(true);
    }),
  RUNBOOK_MS_MAX,
);

test(
  "a purged dead letter runs again",
  () =>
    rehearseSections("lost-jobs.md", ["from-dead-letters"], async (runbook, machine) => {
      await machine.startNode();
      await machine.succeed("pico queue create emails --attempts-max 1");
      await machine.request("POST", "/emails", "bounce", REUSED_ID);
      await machine.succeed("pico queue work emails --until-empty -- false");
      await backUpBeforeAccident(machine);
      await machine.succeed("pico queue purge emails --dead");

      await runbook.follow("bring-jobs-back", "from-dead-letters");
      runbook.expectQuoted("act=purge_dead_letters", machine.node.output);
      expect(await listJobs(machine, "emails")).toBe("ready\tbounce\n");
    }),
  RUNBOOK_MS_MAX,
);

test(
  "a deleted queue comes back with its settings and its jobs, and trims its source",
  () =>
    rehearseSections("lost-jobs.md", ["old-settings", "create-queue"], async (runbook, machine) => {
      const node = await machine.startNode();
      await machine.succeed("pico queue create emails --ordered --attempts-max 9");
      await machine.request("POST", "/emails", "email 0");
      await machine.request("POST", "/emails", "email 1");
      await backUpBeforeAccident(machine);
      await machine.request("DELETE", "/_sys/queues/emails");

      expect(await machine.run("pico queue describe emails")).toContain("there is no queue");
      runbook.expectQuoted("act=delete_queue", node.output);
      await withOpenedBackup(runbook, machine, () => runbook.follow("old-settings"));
      await runbook.follow("create-queue", "bring-jobs-back", "from-backup");
      expect(await listJobs(machine, "emails")).toBe("ready\temail 0\nready\temail 1\n");
    }),
  RUNBOOK_MS_MAX,
);

test(
  "a deleted source comes back with its group's position, and no finished job runs again",
  () =>
    rehearseSections("lost-jobs.md", ["copy-source-back"], async (runbook, machine) => {
      await machine.startNode();
      await machine.succeed("pico create /payments --partitions 2 --content-type text/plain; pico queue create billing --source /payments");
      await machine.request("POST", "/payments?partition=0", "payment 0");
      await machine.request("POST", "/payments?partition=0", "payment 1");
      await machine.succeed("pico queue work billing --until-empty -- true; pico group reset audit /payments --to end");
      await machine.request("POST", "/payments?partition=0", "payment 2");
      await backUpBeforeAccident(machine);
      await machine.request("DELETE", "/payments");

      const refusal = await machine.run("pico copy /payments --from /mnt/backup/pico");
      expect(refusal).toContain("/payments holds the jobs of queue billing");
      expect(refusal).toContain("pico queue delete billing --keep-source &&\n  pico copy /payments --from /mnt/backup/pico\n");
      runbook.expectQuoted("act=delete", machine.node.output);
      await withOpenedBackup(runbook, machine, async () => {
        expect(await listJobs(machine, "billing")).toBe("ready\tpayment 2\n");
      });
      await runbook.follow("copy-source-back");
      expect(await machine.succeed("pico group describe audit")).toContain("name=audit state=Empty members=0 lag=1\n");
      expect(await listJobs(machine, "billing")).toBe("");
    }),
  RUNBOOK_MS_MAX,
);
