/** `pico admin claim-files`: lets a restored cluster export to the `--files` of its original. */
import type { CommandDefinition } from "../framework/command-definition.ts";
import { AdminClient } from "./client.ts";
import { printReply } from "./output.ts";

export const ADMIN_CLAIM_FILES_COMMAND: CommandDefinition = {
  name: "claim-files",
  summary: "let a restored cluster export to its --files",
  description: [
    "A cluster that comes from a backup writes no files and no tables to a --files that may be its original's. Run this once the " +
      "original is gone, or if it never used that place. The cluster then takes the tables there back to the backup, and goes on exporting.",
    "Never run it in a rehearsal that has the --files of production. It would break the tables there.",
  ],
  operands: [],
  flags: [],
  isClient: false,
  examples: [{ line: "pico admin claim-files", description: "take over the files of a cluster that is gone" }],
  async run(call) {
    const reply = await (await AdminClient.of(call)).claimFiles();
    await printReply(call, reply, ({ root, isNew }) => [isNew ? `claimed ${root}` : `the cluster can already write to ${root}`]);
    return 0;
  },
};
