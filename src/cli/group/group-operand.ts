/** The GROUP operand of the `pico group` commands. */
import type { PicoGroup } from "../../client/pico/group.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { openGroup } from "../connection/open-group.ts";
import type { CommandCall, OperandDefinition } from "../framework/command-definition.ts";

export const GROUP_OPERAND: OperandDefinition = { name: "GROUP", help: "name of the consumer group, such as billing" };

/** Throws `settings` for an invalid name. */
export function openGroupOperand({ operands: [text = ""], values }: CommandCall): PicoGroup {
  return openGroup(readClientSettings(values), { text, origin: GROUP_OPERAND.name });
}
