/** `pico admin stream`: shows a stream's owner and metadata. */
import type { StreamResponse } from "../../node/admin/schemas/cluster.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { textOrDash } from "../output/text-or-dash.ts";
import { AdminClient } from "./client.ts";
import { printReply } from "./output.ts";
import { readSegment, SEGMENT_FLAG } from "./segment-flag.ts";

export const ADMIN_STREAM_COMMAND: CommandDefinition = {
  name: "stream",
  summary: "show a stream's owner and storage state",
  description: [
    "Prints the stream's name, id and owner, then its state, epoch and offsets, then any pending transfer. The offsets are those of " +
      "the last upload, so they lag behind pico head. Does not open the stream. --json also shows its data objects, forks and " +
      "producers. For a topic, select one segment or partition with --segment; pico topic describe lists them.",
  ],
  operands: [STREAM_OPERAND],
  flags: [SEGMENT_FLAG],
  isClient: false,
  examples: [
    { line: "pico admin stream /logs/app", description: "show the stream's owner and committed offsets" },
    { line: "pico admin stream /orders --segment 3", description: "show one segment of a topic" },
  ],
  async run(call) {
    const [name = ""] = call.operands;
    await printReply(call, await (await AdminClient.of(call)).stream(name, readSegment(call.values)), describe);
    return 0;
  },
};

function describe(body: typeof StreamResponse.static): readonly string[] {
  const { name, topic, streamId, ownerNodeId, ownerAdvertisedAddress, ownerLocal, pendingTransfer } = body;
  const { state, epoch, startOffset, endOffset, closed, contentType } = body;
  const subject = topic === null ? `name=${name}` : `name=${topic.name} segment=${topic.segment}`;
  return [
    `${subject} id=${streamId} owner=${ownerNodeId} address=${textOrDash(ownerAdvertisedAddress)} local=${ownerLocal}`,
    `state=${textOrDash(state)} epoch=${epoch} start=${startOffset} end=${endOffset} closed=${closed} type=${textOrDash(contentType)}`,
    ...(pendingTransfer === null ? [] : [`transfer from=${pendingTransfer.fromNode} to=${pendingTransfer.toNode}`]),
  ];
}
