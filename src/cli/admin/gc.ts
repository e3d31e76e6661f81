/** `pico admin gc`: shows the garbage collection backlog, pauses GC during a copy of the store, and releases the remains of a loss. */
import { GC_HOLD_SECONDS_MAX } from "../../domain/limits.ts";
import { PicoError } from "../../lib/errors.ts";
import type { CommandCall, CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import type { FlagValues } from "../framework/flag-values.ts";
import { invalidDuration } from "../framework/quantities.ts";
import { AdminClient } from "./client.ts";
import { describeHold, printReply, printWarning } from "./output.ts";

const GC_HOLD_SECONDS_DEFAULT = 3600;

const SECONDS_BY_UNIT: Readonly<Record<string, number>> = { s: 1, m: 60, h: 3600, d: 24 * 3600 };

export const ADMIN_GC_COMMAND: CommandDefinition = {
  name: "gc",
  summary: "show, pause or resume garbage collection",
  description: [
    "hold stops every node from deleting anything in the object store, including WAL segments, until the hold expires or is released. " +
      "A copy of the bucket made during a hold therefore contains every object that its metadata refers to. A new hold replaces the " +
      "current one.",
    "release ends the hold, and exits with 1 if it had already expired. status shows how many objects await deletion, and when the " +
      "hold expires.",
    "After an accepted loss, the cluster keeps the affected WALs and the orphans, which may hold the only copy of some records. It also " +
      "keeps the orphans if a restore from the mirror finds any. status lists them by name. release with such a name lets them be " +
      "deleted, and leaves the hold alone.",
  ],
  operands: [
    { name: "ACTION", help: "what to do", words: ["status", "hold", "release"] },
    { name: "KEPT", help: "with release: a name that status lists", isOptional: true },
  ],
  flags: [defineCallFlag("--for", "TIME", "duration of a hold, such as 90s, 30m or 6h; at most 7d", "1h")],
  isClient: false,
  examples: [
    { line: "pico admin gc hold --for 6h", description: "pause garbage collection before a backup" },
    { line: "pico admin gc release", description: "resume it afterwards" },
    { line: "pico admin gc status", description: "show the backlog and the current hold" },
    { line: "pico admin gc release wal-1@1896081261104", description: "delete a WAL whose loss you have accepted" },
  ],
  run: gc,
};

async function gc(call: CommandCall): Promise<number> {
  const { operands, values } = call;
  const holdSeconds = readSeconds(values);
  const [action, keptName] = operands;
  if (keptName !== undefined && action !== "release") {
    throw new PicoError("settings", `unexpected operand ${JSON.stringify(keptName)}; only release takes a name`);
  }
  const client = await AdminClient.of(call);
  if (keptName !== undefined) return releaseKept(call, client, keptName);
  if (action === "status") {
    await printReply(call, await client.cluster(), ({ gc: { backlog, refused, refusedSegments, heldUntilMs, kept = [] } }) => [
      `gcBacklog=${backlog} refused=${refused} refusedSegments=${refusedSegments} held=${describeHold(heldUntilMs)}`,
      ...kept.map(({ name, description, toDelete }) => `kept ${name}: ${description}; to delete that, run: ${toDelete}`),
    ]);
    return 0;
  }
  const isRelease = action === "release";
  const wasHeld = isRelease && (await client.gcHold()).body.heldUntilMs !== null;
  const reply = await client.setGcHold(isRelease ? { release: true } : { holdSeconds });
  await printReply(call, reply, ({ heldUntilMs }) => [`held=${describeHold(heldUntilMs)}`]);
  printWarning(call, reply);
  if (!isRelease || wasHeld) return 0;
  call.self.errors.write("pico: no GC hold was active; if a backup relied on one, repeat the backup with a longer hold\n");
  return 1;
}

async function releaseKept(call: CommandCall, client: AdminClient, name: string): Promise<number> {
  await printReply(call, await client.releaseKept(name), ({ effect }) => [`released ${name}; ${effect}`]);
  return 0;
}

function readSeconds(values: FlagValues): number {
  const given = values.text("--for");
  if (given === null) return GC_HOLD_SECONDS_DEFAULT;
  const [, count = "", unit = ""] = /^(\d{1,9})([smhd])$/.exec(given.text) ?? [];
  const seconds = Number(count) * (SECONDS_BY_UNIT[unit] ?? 0);
  if (seconds >= 1 && seconds <= GC_HOLD_SECONDS_MAX) return seconds;
  throw invalidDuration(given, "is not a duration from 1s to 7d; use an integer followed by s, m (minutes), h or d, such as 90m");
}
