/** Follows the runbooks for records and objects that are lost from a running node on files. */
import { expect, test } from "bun:test";
import { relative } from "node:path";
import { readBlocks } from "./support/blocks.ts";
import { DATA_DIRECTORY } from "./support/machine.ts";
import { RUNBOOK_MS_MAX, rehearse, rehearseSections } from "./support/runbook.ts";

test(
  "a deleted topic and a trimmed stream come back from a backup",
  () =>
    rehearse("deleted-topic.md", async (runbook, machine) => {
      await machine.startNode();
      await machine.succeed("pico create /orders --partitions 2 --content-type text/plain");
      await machine.request("POST", "/orders?partition=0", "order 0");
      await machine.request("POST", "/orders?partition=0", "order 1");
      await machine.request("POST", "/orders?partition=1", "order 2");
      await machine.append("/invoices", "invoice 0", "invoice 1");
      await machine.succeed("pico group reset billing /orders --to end");
      await machine.restartNode();
      await machine.backUp();
      await machine.request("POST", "/orders?partition=1", "an order that is in no backup");

      await machine.request("DELETE", "/orders");
      await runbook.follow("symptom");
      runbook.expectInLog("symptom", machine.node.output);
      await runbook.follow("copy-topic-back", "check");

      await machine.request("DELETE", "/orders");
      await machine.append("/orders", "a new order");
      const refusal = await machine.run("pico copy /orders --from /mnt/backup/pico");
      const shown = readBlocks("deleted-topic.md").find(({ label }) => label === "prepend-backup");
      expect(refusal).toContain("/orders has 1 partition, and the original has 2");
      expect(refusal.replaceAll(/^ +/gm, "")).toEndWith(`${shown?.text}\n`);
      await runbook.follow("prepend-backup");

      await machine.request("POST", "/invoices", undefined, { "pico-trim-seq": "2" });
      await runbook.follow("stream-trimmed-too-far");
    }),
  RUNBOOK_MS_MAX,
);

test(
  "a corrupt data object is restored from the archive, or its stream is copied back",
  () =>
    rehearseSections("corrupt-object.md", ["symptom", "run-scrub", "restore-each-object", "check", "no-copy"], async (runbook, machine) => {
      const objects = `${DATA_DIRECTORY}/objects`;
      await machine.startNode();
      await machine.append("/orders", "order 0", "order 1");
      await machine.restartNode();
      await machine.append("/invoices", "invoice 0");
      await machine.node.stop();
      await machine.backUp();
      const key = relative(machine.real(objects), machine.corrupt(objects, "order 1"));
      machine.alias("picomq/data/9addacf25890fb89/1", key);
      await machine.startNode();

      await runbook.follow("symptom", "run-scrub", "restore-each-object", "check");

      await machine.node.stop();
      machine.corrupt(objects, "order 1");
      await machine.startNode();
      expect(await machine.run("pico read /orders")).toContain("the checksum does not match");
      await runbook.follow("no-copy");
      expect(await machine.succeed("pico read /orders")).toBe("0\torder 0\n1\torder 1\n");
    }),
  RUNBOOK_MS_MAX,
);

test(
  "a scrub finds an old orphan, and deletes it when asked to",
  () =>
    rehearseSections("corrupt-object.md", ["deleting-orphans"], async (runbook, machine) => {
      await machine.startNode();
      await machine.append("/orders", "order 0");
      await machine.restartNode();
      // An id below those in use looks like that of an object which was removed from the metadata.
      await machine.succeed(`
        cd ${DATA_DIRECTORY}/objects/picomq/data
        mkdir 5f0c2a9e41d7b368
        echo 'a late write' > 5f0c2a9e41d7b368/0
        touch -t 202001010000 5f0c2a9e41d7b368/0`);

      expect(await machine.succeed("pico admin scrub")).toContain("orphans=1 orphanBytes=13");
      await runbook.follow("deleting-orphans");
      expect(await machine.succeed("pico admin scrub")).toContain("orphans=0 orphanBytes=0");
    }),
  RUNBOOK_MS_MAX,
);

test(
  "a forgotten GC hold is found and released",
  () =>
    rehearseSections("full-disk.md", ["when-space-comes-back"], async (runbook, machine) => {
      await machine.startNode();
      await machine.succeed("pico admin gc hold --for 6h");

      await runbook.follow("when-space-comes-back");
      expect(await machine.succeed("pico admin gc status")).toContain("held=false");
    }),
  RUNBOOK_MS_MAX,
);
