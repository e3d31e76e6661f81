/** `pico topic`: shows and changes a topic's segments and settings. */
import type { GroupDetails } from "../framework/command-group.ts";
import { TOPIC_DESCRIBE_COMMAND } from "./describe.ts";
import { TOPIC_DROP_TABLE_COMMAND } from "./drop-table.ts";
import { TOPIC_FLUSH_COMMAND } from "./flush.ts";
import { TOPIC_MERGE_COMMAND, TOPIC_SPLIT_COMMAND } from "./reshape.ts";
import { TOPIC_SET_COMMAND } from "./set.ts";

/** The topic subcommands of Kafka's tools, and the stream commands that do their jobs. */
const STREAM_COMMANDS = { create: "create", delete: "delete", list: "ls", ls: "ls", produce: "append", consume: "read" };

export const TOPIC_GROUP: GroupDetails = {
  description: [
    "To create a topic, use pico create with --partitions or --segments. The stream commands, such as append, read, ls and delete, " +
      "work on topics too. A stream counts as a topic with one partition.",
  ],
  flags: [],
  commands: [
    TOPIC_DESCRIBE_COMMAND,
    TOPIC_SPLIT_COMMAND,
    TOPIC_MERGE_COMMAND,
    TOPIC_SET_COMMAND,
    TOPIC_FLUSH_COMMAND,
    TOPIC_DROP_TABLE_COMMAND,
  ],
  misplaced: new Map(Object.entries(STREAM_COMMANDS).map(([tried, command]) => [tried, `use pico ${command}, which also works on topics`])),
};
