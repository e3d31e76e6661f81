/** How a command is declared. Its type, its encoding and its version gate all follow from the definition. */
import type { Codec, ValueOf } from "./field-format.ts";

export interface CommandDefinition {
  /** The first byte of the stored command. It is permanent, and is never reused. */
  readonly number: number;
  /** The command version that introduced the command. It is stored with each batch, so it is permanent. @default 1 */
  readonly since?: number;
  /** In stored order. */
  readonly fields: Readonly<Record<string, Codec<unknown>>>;
}

/** By command type. */
export type CommandDefinitions = Readonly<Record<string, CommandDefinition>>;

/** The union of the commands that the definitions describe. */
export type CommandIn<Definitions extends CommandDefinitions> = {
  [Type in keyof Definitions]: { readonly type: Type } & ValuesOf<Definitions[Type]["fields"]>;
}[keyof Definitions];

type ValuesOf<Fields> = { readonly [Name in keyof Fields]: ValueOf<Fields[Name]> };
