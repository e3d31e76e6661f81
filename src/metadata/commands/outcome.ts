/** Constructors for command outcomes, their encoding, and a type that selects a command by its `type`. */
import { type Command, type Outcome, REJECTION_NUMBERS, type RejectionCode } from "./command.ts";
import { type Codec, enumeration, list, struct, text, varint } from "./field-format.ts";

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

const resultCode = enumeration("rejection code", { applied: 0, ...REJECTION_NUMBERS });
const detailList = list(struct({ name: text, value: varint }));

/** Layout: u8 0 (applied) or the rejection's number, then the details sorted by name. */
export const storedOutcome: Codec<Outcome> = {
  write(writer, outcome) {
    resultCode.write(writer, outcome.applied ? "applied" : outcome.code);
    const details = Object.entries(outcome.details).map(([name, value]) => ({ name, value }));
    detailList.write(
      writer,
      details.sort((left, right) => (left.name < right.name ? -1 : 1)),
    );
  },
  read(reader) {
    const code = resultCode.read(reader);
    const details = Object.fromEntries(detailList.read(reader).map(({ name, value }) => [name, value]));
    return code === "applied" ? done(details) : rejected(code, details);
  },
};
