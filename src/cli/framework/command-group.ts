/** A command with subcommands, such as `pico admin`. Its flags are accepted before or after the subcommand. */
import type { CommandDefinition, CommandHeading } from "./command-definition.ts";
import type { FlagDefinition } from "./flag-definition.ts";

export interface CommandGroup extends CommandHeading, GroupDetails {}

export interface GroupDetails {
  /** Paragraphs, which the help wraps. */
  readonly description: readonly string[];
  /** Shared by all subcommands, as are their environment variables. */
  readonly flags: readonly FlagDefinition[];
  /** In help order. Those that call a stream listener also take the global flags. */
  readonly commands: readonly (CommandDefinition | CommandGroup)[];
  /** Subcommands that users of similar tools will try, each with the advice to print instead. */
  readonly misplaced?: ReadonlyMap<string, string>;
}
