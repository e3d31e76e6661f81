/** `pico outbox`: the tables of the outbox, and what is in them. */
import type { GroupDetails } from "../framework/command-group.ts";
import { OUTBOX_SQL_COMMAND } from "./sql.ts";
import { OUTBOX_STATUS_COMMAND } from "./status.ts";

export const OUTBOX_GROUP: GroupDetails = {
  description: [
    "An application sends a record or a job by inserting a row into the table pico_outbox, in its own transaction. A node that runs " +
      "with --outbox appends each committed row once, and deletes it.",
  ],
  flags: [],
  commands: [OUTBOX_SQL_COMMAND, OUTBOX_STATUS_COMMAND],
};
