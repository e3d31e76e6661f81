/** Follows the runbook for a full disk, on a small file system. */
import { randomBytes } from "node:crypto";
import { statSync } from "node:fs";
import { join } from "node:path";
import { RESERVE_FILE_NAME } from "../../../src/io/disk/fs-disk.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { diskTest } from "../../e2e/cluster/full-disk/disk-test.ts";
import { eventually } from "../../support/eventually.ts";
import { fillDisk, requireSmallDisk } from "../../support/small-disk.ts";
import { DATA_DIRECTORY } from "./support/machine.ts";
import { rehearseSections } from "./support/runbook.ts";

const DISK_MIB = 100;
const STREAM_SIZES_MIB = { "/debug": 16, "/clicks": 8, "/metrics": 4, "/emails": 2 };

const test = await diskTest("tmpfs");

test("a node on a full disk accepts appends again after a delete, a trim and a retention", () =>
  rehearseSections(
    "full-disk.md",
    ["symptom", "find-largest-streams", "free-space", "queue-source", "discard-results", "check"],
    async (runbook, machine) => {
      const disk = machine.own(await requireSmallDisk(DISK_MIB * KIB));
      machine.alias(DATA_DIRECTORY, join(disk.path, "pico"));
      await machine.startNode();
      await machine.append("/orders", "order 0");
      for (const [stream, sizeMib] of Object.entries(STREAM_SIZES_MIB)) {
        await machine.append(stream, ...Array.from({ length: sizeMib }, () => randomBytes(MIB)));
      }
      await machine.succeed("pico queue create emails --source /emails");
      await machine.restartNode();
      // Appends could fill the disk too, but how many of them fit depends on the timing of uploads and merges.
      const reserve = join(disk.path, "pico", RESERVE_FILE_NAME);
      await eventually("the reserve exists", async () => (statSync(reserve, { throwIfNoEntry: false })?.size ?? 0) >= 8 * MIB);
      fillDisk(disk);
      await machine.node.whenPrinted("the disk is full");

      await runbook.follow("symptom", "find-largest-streams", "queue-source", "discard-results");
      // The page names these remedies for a queue's source without showing them.
      await machine.succeed("pico queue set emails --trim on; pico queue purge emails");
      await eventually("the source is trimmed", async () => (await machine.succeed("pico head /emails")).startsWith("start=2 "));
      await runbook.follow("free-space", "check");
    },
  ));
