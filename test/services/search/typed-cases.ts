/** Random bodies whose field `a.b` fits a type of column, in all the forms that the type takes, and conditions on that field. */
import type { SeededRandom } from "../../support/seeded-random.ts";

export const PATH = "a.b";
export const TYPES = ["long", "decimal(38,9)", "double", "boolean", "timestamp", "timestamp_ntz", "date", "string"] as const;
const OPERATORS = ["=", "!=", "<", "<=", ">", ">="] as const;
const VALUE_COUNT = 12;

interface Value {
  /** The text that SQL casts to the value. */
  readonly literal: string;
  /** The ways to write it in a body. */
  readonly jsons: readonly string[];
  /** The ways to write it in a condition. */
  readonly operands: readonly string[];
}

export interface TypedCondition {
  readonly term: string;
  readonly operator: (typeof OPERATORS)[number];
  readonly literal: string;
}

export interface TypedCases {
  readonly bodies: readonly string[];
  readonly conditions: readonly TypedCondition[];
}

const quote = (text: string): string => JSON.stringify(text);
const digits = (random: SeededRandom, count: number): string => Array.from({ length: count }, () => random.below(10)).join("");
const withSign = (random: SeededRandom, text: string): string => (random.below(4) === 0 ? `-${text}` : text);

/** Each returns a maker of values that are close to each other, so that a comparison depends on their last digits. */
const MAKERS: Readonly<Record<(typeof TYPES)[number], (random: SeededRandom) => () => Value>> = {
  long(random) {
    const base = random.pick([0n, 95n, 2n ** 53n - 4n, 2n ** 63n - 10n]);
    return () => {
      const literal = withSign(random, String(base + BigInt(random.below(10))));
      const forms = [literal, `${literal}.0`, `${literal}e0`];
      return { literal, jsons: [...forms, quote(literal), quote(literal.replace(/\d/, "00$&"))], operands: forms };
    };
  },
  "decimal(38,9)"(random) {
    const whole = random.pick(["0", "99", "99999999999999", `1${digits(random, 25)}`]);
    return () => {
      const literal = withSign(random, `${whole}.9${digits(random, 1)}`);
      const forms = [literal, `${literal}00`];
      return { literal, jsons: [...forms, ...forms.map(quote)], operands: [...forms, literal.replace(/^(-?)0\./, "$1.")] };
    };
  },
  double(random) {
    return () => {
      const literal = withSign(random, `${1 + random.below(9)}.${digits(random, 3)}1e${random.pick([-7, -1, 0, 1, 9])}`);
      const value = Number(literal);
      const forms = [literal, String(value), literal.toUpperCase()];
      return { literal, jsons: [...forms, quote(literal), value.toPrecision(17)], operands: forms };
    };
  },
  boolean: (random) => () => {
    const literal = random.pick(["true", "false"]);
    return { literal, jsons: [literal, quote(literal), quote(literal.toUpperCase())], operands: [literal, literal.toUpperCase()] };
  },
  timestamp(random) {
    const midnightMs = Date.UTC(random.pick([1985, 2030, 2200]), random.below(12), 1);
    return () => {
      const ms = midnightMs + random.pick([0, 0, -1, 1, 500, 1000, -3_600_000, 3_600_000, 86_400_000]);
      const micros = random.pick(["", "", "001"]);
      const local = localText(ms, 0, micros);
      const zoned = [`${local}Z`, `${localText(ms, 330, micros)}+05:30`, `${localText(ms, -480, micros)}-0800`];
      const texts = [...zoned, `${localText(ms, 60, micros).replace("T", " ")}+01`, `${local.replace("T", " ")} UTC`];
      const epochs = micros === "" ? [String(ms), String(ms / 1000), `${ms}000`] : [`${ms}${micros}`];
      const operands = [...texts, quote(`${local}Z`), local, local.replace(/T00:00:00$/, "")];
      return { literal: `${local}Z`, jsons: [...texts.map(quote), ...epochs, ...epochs.map(quote)], operands };
    };
  },
  timestamp_ntz(random) {
    const noonMs = Date.UTC(random.pick([1850, 1969, 2030]), random.below(12), 1, 12);
    return () => {
      const literal = localText(noonMs + random.pick([0, -1, 1, 500, 60_000, -3_600_000]), 0, random.pick(["", "", "001"]));
      const texts = [literal, literal.replace("T", " "), literal.replace(/:00$/, ""), literal.replace(/:00$/, ":00.000")];
      return { literal, jsons: texts.map(quote), operands: texts };
    };
  },
  date(random) {
    const year = random.pick([1850, 1969, 2028]);
    return () => {
      const literal = new Date(Date.UTC(year, 1, 26 + random.below(6))).toISOString().slice(0, 10);
      return { literal, jsons: [quote(literal)], operands: [literal, quote(literal), `${literal}T00:00:00`] };
    };
  },
  string: (random) => () => {
    const parts = ["a", "B", "é", "e\u0301", "ｚ", "\u{1f600}", '"', "\\", " and .b = ", "1", "10", "9.0"];
    const literal = Array.from({ length: random.below(3) }, () => random.pick(parts)).join("");
    const escaped = quote(literal).replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
    return { literal, jsons: [quote(literal), escaped], operands: [quote(literal), escaped] };
  },
};

/** Returns the time on a clock that is ahead of UTC by the offset. `micros` are three more digits, or none. */
function localText(ms: number, offsetMinutes: number, micros: string): string {
  const text = new Date(ms + offsetMinutes * 60_000).toISOString().slice(0, -1) + micros;
  return text.replace(/\.000$/, "");
}

function bodyWith(random: SeededRandom, json: string): string {
  return random.pick([
    `{"a":{"b":${json}}}`,
    `{"b":0,"a.b":${json},"c":[{"a":{"b":0}}]}`,
    `\ufeff{ "\\u0061" : { "b" : ${json} } }\r\n`,
    `{"score":NaN,"a":{"c":-Infinity,"b":${json}}}`,
    `{"a":{"b":0,"b":${json}}}`,
    `{"a":{"c":${json}}}`,
  ]);
}

export function typedCases(type: (typeof TYPES)[number], random: SeededRandom): TypedCases {
  const values = Array.from({ length: VALUE_COUNT }, MAKERS[type](random));
  const bodies = values.flatMap(({ jsons }) => jsons.map((json) => bodyWith(random, json)));
  const conditions = OPERATORS.flatMap((operator) =>
    Array.from({ length: 3 }, () => {
      const { literal, operands } = random.pick(values);
      return { term: `.${PATH} ${operator} ${random.pick(operands)}`, operator, literal };
    }),
  );
  return { bodies, conditions };
}
