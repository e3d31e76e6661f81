/** Output formatting for the admin commands. */
import { utf8Encoder } from "../../lib/bytes.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import { toOutputLines, toPlainLine } from "../framework/terminal-text.ts";
import type { AdminReply } from "./client.ts";

/** Prints the response as JSON with `--json`, and as the lines from `toLines` otherwise. */
export async function printReply<Body>(
  { values, self }: CommandCall,
  reply: AdminReply<Body>,
  toLines: (body: Body) => readonly string[],
): Promise<void> {
  const text = values.isOn("--json")
    ? reply.toJson()
    : toLines(reply.body)
        .map((line) => `${line}\n`)
        .join("");
  await self.output.write(toOutputLines(utf8Encoder.encode(text), self.isOutputTerminal));
}

export function printWarning({ self }: CommandCall, { body }: AdminReply<{ readonly warning?: string }>): void {
  if (body.warning !== undefined) self.errors.write(`pico: ${toPlainLine(body.warning)}\n`);
}

/** Formats the expiry of a GC hold. */
export function describeHold(heldUntilMs: number | null): string {
  return heldUntilMs === null ? "false" : `until ${new Date(heldUntilMs).toISOString()}`;
}
