/** A parsed condition, such as `.total > 100`. */
import type { PathStep } from "../values/field-finder.ts";

export type Operator = "=" | "!=" | "<" | "<=" | ">" | ">=" | "~";

export interface Operand {
  /** Without its quotes. */
  readonly value: string;
  readonly isQuoted: boolean;
}

export interface Condition {
  readonly steps: readonly PathStep[];
  readonly operator: Operator;
  /** Only a list has more than one. `in` has the operator `=`, and `not in` has `!=`. */
  readonly operands: readonly Operand[];
}
