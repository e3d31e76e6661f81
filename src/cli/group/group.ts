/** `pico group`: shows and changes consumer groups. */
import type { GroupDetails } from "../framework/command-group.ts";
import { GROUP_DELETE_COMMAND } from "./delete.ts";
import { GROUP_DELETE_OFFSETS_COMMAND } from "./delete-offsets.ts";
import { GROUP_DESCRIBE_COMMAND } from "./describe.ts";
import { GROUP_LS_COMMAND } from "./ls.ts";
import { GROUP_RESET_COMMAND } from "./reset.ts";

export const GROUP_COMMANDS: GroupDetails = {
  description: [
    "The members of a group share the reading of streams and topics, and the server stores how far they got. To read as a member, " +
      "use pico read STREAM --group GROUP, which creates the group if needed.",
  ],
  flags: [],
  commands: [GROUP_LS_COMMAND, GROUP_DESCRIBE_COMMAND, GROUP_RESET_COMMAND, GROUP_DELETE_OFFSETS_COMMAND, GROUP_DELETE_COMMAND],
  misplaced: new Map([
    ["list", "use pico group ls"],
    ["create", "pico read STREAM --group GROUP creates a group, and so does pico group reset"],
  ]),
};
