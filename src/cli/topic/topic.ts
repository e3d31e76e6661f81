/** `pico topic`: shows and changes settings. */
import type { CommandGroup } from "../framework/command-group.ts";
import { TOPIC_DESCRIBE_COMMAND } from "./describe.ts";
import { TOPIC_SET_COMMAND } from "./set.ts";

export const TOPIC_GROUP: CommandGroup = {
  name: "topic",
  summary: "show or change a stream's settings",
  description: ["A stream counts as a topic with one partition."],
  flags: [],
  commands: [TOPIC_DESCRIBE_COMMAND, TOPIC_SET_COMMAND],
};
