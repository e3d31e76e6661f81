/** Tells the listeners of the command log which streams a command concerns. */
import type { Command } from "../commands/command.ts";
import type { View } from "./view.ts";

/** Returns the ids of the streams that the command creates, changes or removes if it is applied. Ignores commits and node commands. */
export function streamIdsOf(command: Command, view: View): readonly number[] {
  if ("streamId" in command) return [command.streamId];
  if ("streamIds" in command) return command.streamIds;
  switch (command.type) {
    case "create_topic":
      return idsOf(command.segments);
    case "grow_topic":
      return [command.topicId, ...idsOf(command.added)];
    case "configure_topic":
      return Object.keys(command.retention).length === 0 ? [] : idsOf([...view.topics.segmentsOf(command.topicId)]);
    case "set_content_type":
      return view.topics.byId(command.scopeId) === null ? [command.scopeId] : idsOf([...view.topics.segmentsOf(command.scopeId)]);
    case "reshape":
      return [...idsOf(command.parents), ...idsOf(command.children)];
    default:
      return [];
  }
}

export function streamsCreatedBy(command: Command): readonly { readonly streamId: number }[] {
  if (command.type === "create_stream") return [command];
  if (command.type === "create_topic") return command.segments;
  if (command.type === "grow_topic") return command.added;
  return command.type === "reshape" ? command.children : [];
}

function idsOf(streams: readonly { readonly streamId: number }[]): number[] {
  return streams.map(({ streamId }) => streamId);
}
