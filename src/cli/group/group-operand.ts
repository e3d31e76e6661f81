/** The GROUP operand of the `pico group` commands. */
import type { PicoGroup } from "../../client/pico/group.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { openGroup } from "../connection/open-group.ts";
import type { CommandCall, OperandDefinition } from "../framework/command-definition.ts";

export const GROUP_OPERAND: OperandDefinition = { name: "GROUP", help: "name of the consumer group, such as billing" };

/** Throws `settings` for an invalid name. */
export async function openGroupOperand({ operands: [text = ""], values, self }: CommandCall): Promise<PicoGroup> {
  return openGroup(await readClientSettings(values, self), { text, origin: GROUP_OPERAND.name });
}
