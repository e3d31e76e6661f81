/** Constructors for command outcomes, and a type that selects a command by its `type`. */
import type { Command, Outcome, RejectionCode } from "./command.ts";

export type CommandOf<Type extends Command["type"]> = Extract<Command, { type: Type }>;

type Details = Outcome["details"];

const NO_DETAILS: Details = Object.freeze({});

export function done(details: Details = NO_DETAILS): Outcome {
  return { applied: true, details };
}

/** Detail values must be non-negative integers. */
export function rejected(code: RejectionCode, details: Details = NO_DETAILS): Outcome {
  return { applied: false, code, details };
}
