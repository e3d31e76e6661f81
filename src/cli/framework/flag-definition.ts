/** A declarative flag: its syntax and its help. */
import { Option } from "commander";
import { variableOf } from "./flag-values.ts";

export interface FlagDefinition {
  /** The long name, such as `--node-id`. */
  readonly flag: string;
  /** The short name, such as `-f`. */
  readonly short?: string;
  /** The placeholder for the value, or null for a switch. A trailing `...` allows several values, and `a|b` lists the choices. */
  readonly value: string | null;
  /** Whether the flag may be given several times, each with one value. @default false */
  readonly isRepeatable?: boolean;
  readonly help: string;
  /** The default as shown in the help, or null if there is none. */
  readonly defaultText: string | null;
  /** The environment variables that set the flag; the first one defined wins. @default the variable named after the flag */
  readonly variables?: readonly string[];
  /** The heading that the help lists the flag under. @default "Options:" */
  readonly group?: string;
}

export function defineFlag(flag: string, value: string | null, help: string, defaultValue: string | number | null): FlagDefinition {
  return { flag, value, help, defaultText: defaultValue === null ? null : String(defaultValue) };
}

/** Defines a flag without an environment variable, for values that apply to a single invocation. */
export function defineCallFlag(flag: string, value: string | null, help: string, defaultValue: string | number | null): FlagDefinition {
  return { ...defineFlag(flag, value, help, defaultValue), variables: [] };
}

/** Lists `flags` under `heading` in the help. */
export function flagGroup(heading: string, flags: readonly FlagDefinition[]): readonly FlagDefinition[] {
  return flags.map((flag) => ({ ...flag, group: heading }));
}

export function variablesOf({ flag, variables }: FlagDefinition): readonly string[] {
  return variables ?? [variableOf(flag)];
}

/** Converts a definition to a commander option. Values stay unparsed strings. */
export function toOption(definition: FlagDefinition): Option {
  const { flag, short, value, help, defaultText, group } = definition;
  const variables = variablesOf(definition);
  const names = short === undefined ? flag : `${short}, ${flag}`;
  const notes = [
    defaultText === null ? [] : [`default: ${defaultText}`],
    variables.length === 0 ? [] : [`env: ${variables.join(", then ")}`],
  ].flat();
  const note = notes.length === 0 ? "" : ` (${notes.join("; ")})`;
  const option = new Option(`${names}${value === null ? "" : ` <${value}>`}`, `${help}${note}`);
  if (definition.isRepeatable === true) option.argParser((text, earlier: readonly string[] = []) => [...earlier, text]);
  return group === undefined ? option : option.helpGroup(group);
}
