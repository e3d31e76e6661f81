/** `pico admin space`: the streams and topics that take the most space. */

import { prefixMatcherOf } from "../../domain/auth/matcher.ts";
import { ADMIN_ITEMS_MAX } from "../../domain/limits.ts";
import { formatBytes } from "../../lib/format-count.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { SPACE_ITEMS_DEFAULT, type Space, type SpaceItem } from "../../node/admin/schemas/space.ts";
import { LIST_PREFIX_HELP } from "../connection/list-prefix.ts";
import type { CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printNote } from "../framework/print-note.ts";
import { AdminClient } from "./client.ts";
import { printReply } from "./output.ts";

const SIZE_WIDTH = "1023.9 MiB".length;
const NOTES: Readonly<Record<SpaceItem["kind"], string>> = {
  stream: "",
  topic: " (topic)",
  internal: " (internal)",
  deleted: " (deleted, kept for its forks)",
  files: " (exported files without a stream)",
};

export const ADMIN_SPACE_COMMAND: CommandDefinition = {
  name: "space",
  summary: "list the streams that take the most space",
  description: [
    "Estimates the records, payloads and exported files of each stream and topic, and prints the largest first. It works on a full disk. " +
      "Exits with 1 if the store failed or took too long, so that sizes may be too low.",
  ],
  operands: [],
  flags: [
    defineCallFlag("--prefix", "PREFIX", `count ${LIST_PREFIX_HELP}`, null),
    defineCallFlag("--limit", "NUMBER", `how many to list, up to ${ADMIN_ITEMS_MAX}`, SPACE_ITEMS_DEFAULT),
  ],
  isClient: false,
  examples: [
    { line: "pico admin space", description: "find what fills the disk" },
    { line: "pico admin space --prefix /chats/", description: "add up a folder of small streams" },
  ],
  async run(call) {
    const limit = call.values.number("--limit", 1, ADMIN_ITEMS_MAX) ?? SPACE_ITEMS_DEFAULT;
    const given = call.values.text("--prefix")?.text ?? "";
    const prefix = given === "" || given.startsWith("/") ? given : `/${given}`;
    const reply = await (await AdminClient.of(call)).space(prefixMatcherOf(prefix), limit);
    await printReply(call, reply, toLines);
    for (const { name } of reply.body.items.filter(({ isQueueSource }) => isQueueSource)) {
      printNote(call.self, `${name} holds a queue's jobs, which a delete, a trim or a retention would lose; see pico queue describe`);
    }
    // The command goes to the stream listener, whose address is not known here. Without one, it could reach another server.
    const endpoint = call.values.text("--admin-endpoint") === null ? "" : " --endpoint URL";
    const nonEmpty = reply.body.items.filter(({ bytes }) => bytes > 0);
    for (const [queue, [first, ...others]] of Map.groupBy(nonEmpty, ({ resultsOf }) => resultsOf)) {
      if (queue === undefined || first === undefined) continue;
      const subject = others.length === 0 ? `${first.name} holds` : `${first.name} and ${others.length} more hold`;
      const command = `pico queue discard-results ${shellQuote(queue)} --older-than TIME${endpoint}`;
      const hasParked = [first, ...others].some(({ name }) => name.startsWith("parked "));
      const advice = hasParked ? ". A parked stream belongs to dead and sleeping jobs, so first cancel or purge those" : "";
      printNote(call.self, `${subject} results of the queue ${JSON.stringify(queue)}; free them with ${command}${advice}`);
    }
    if (reply.body.complete) return 0;
    call.self.errors.write("pico: the store failed or took too long, so sizes may be too low; see the node's log\n");
    return 1;
  },
};

function toLines({ items, count, totalBytes }: Space): readonly string[] {
  const rows = items.map(({ name, kind, bytes, recordBytes, payloadBytes, fileBytes }) => {
    const sizes = [bytes, recordBytes, payloadBytes, fileBytes].map((size) => (size === 0 ? "-" : formatBytes(size)));
    return formatRow(sizes, name + NOTES[kind]);
  });
  const total = formatRow([formatBytes(totalBytes)], `in total; ${items.length} of ${count} listed`);
  return [formatRow(["SIZE", "RECORDS", "PAYLOADS", "FILES"], "NAME"), ...rows, total];
}

function formatRow(sizes: readonly string[], name: string): string {
  return [...sizes.map((size) => size.padStart(SIZE_WIDTH)), name].join("  ");
}
