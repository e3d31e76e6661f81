/** A declarative command: its arguments, its help and its handler. `commands.ts` lists all commands. */
import { NODE_ID_MAX, NODE_ID_MIN } from "../../domain/limits.ts";
import type { FlagDefinition } from "./flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "./flag-values.ts";
import type { ProgramProcess } from "./program-process.ts";

export interface CommandDefinition extends CommandHeading, CommandDetails {}

/** A top-level command has its heading in `commands.ts`, and only its details in its own module. */
export interface CommandHeading {
  readonly name: string;
  /** One line, shown in the command list. */
  readonly summary: string;
}

export interface CommandDetails {
  /** Paragraphs, which the help wraps. */
  readonly description: readonly string[];
  /** The positional arguments, in order. */
  readonly operands: readonly OperandDefinition[];
  readonly flags: readonly FlagDefinition[];
  /** Whether the command calls a stream listener. If so, its help also shows the global flags. */
  readonly isClient: boolean;
  /** At least one example. */
  readonly examples: readonly CommandExample[];
  /** Resolves with the exit code. Throws `settings` for invalid flags, and any other error for a failure. */
  run(call: CommandCall): Promise<number>;
}

export interface OperandDefinition {
  /** The placeholder in the help, such as `STREAM`. */
  readonly name: string;
  readonly help: string;
  /** Only the last operand can be optional. @default false */
  readonly isOptional?: boolean;
  /** The last operand can take all remaining words. @default false */
  readonly isVariadic?: boolean;
  /** The allowed values. If omitted, any value is allowed. */
  readonly words?: readonly string[];
}

export interface CommandExample {
  readonly line: string;
  readonly description: string;
}

export interface CommandCall {
  /** One for each operand that was given. */
  readonly operands: readonly string[];
  /** The values of the command's own flags and the global flags. */
  readonly values: FlagValues;
  readonly self: ProgramProcess;
}

export const STREAM_OPERAND: OperandDefinition = {
  name: "STREAM",
  help: "stream name, such as /logs/app; the leading slash is optional",
};

export const NODE_OPERAND: OperandDefinition = { name: "NODE", help: "id of the node" };

/** Parses the NODE operand. Throws `settings`. */
export function readNodeOperand({ operands: [text = ""] }: CommandCall): number {
  const nodeId = /^-?\d{1,10}$/.test(text) ? Number(text) : Number.NaN;
  if (nodeId >= NODE_ID_MIN && nodeId <= NODE_ID_MAX) return nodeId;
  throw invalidFlagValue({ text, origin: NODE_OPERAND.name }, `is not a node id; use an integer from ${NODE_ID_MIN} to ${NODE_ID_MAX}`);
}
