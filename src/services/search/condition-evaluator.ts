/** Decides whether a JSON body meets a condition. */
import type { Condition } from "./condition-parser.ts";

const NUMBER = /^-?\d+(\.\d+)?(e[-+]?\d+)?$/i;
const INTEGER = /^-?\d{1,100}$/;

export function needsAllDigits(condition: string): boolean {
  return /\d{16}|~\s*"?\d+"?\s*$/.test(condition);
}

function parseNumber(text: string): number | bigint | null {
  if (!NUMBER.test(text)) return null;
  return INTEGER.test(text) && !Number.isSafeInteger(Number(text)) ? BigInt(text) : Number(text);
}

/** Returns undefined unless the text is JSON. With `isExact`, which is slower, large integers such as ids keep their digits. */
export function parseJson(text: string, isExact: boolean): unknown {
  const revive = (_: string, value: unknown, { source = "" } = {}): unknown =>
    typeof value === "number" && !Number.isSafeInteger(value) && INTEGER.test(source) ? BigInt(source) : value;
  try {
    return /^\s*["[{]/.test(text) ? JSON.parse(text, isExact && /\d{16}/.test(text) ? revive : undefined) : undefined;
  } catch {
    return undefined;
  }
}

export function compileCondition({ steps, operator, value: wanted, isQuoted }: Condition): (body: unknown) => boolean {
  const lowerCase = wanted.toLowerCase();
  const number = parseNumber(wanted) ?? Number.NaN;
  // Prices and large ids are often strings, and as text "99.50" would be above 100.
  const ordersNumbers = /[<>]/.test(operator) && !isQuoted && NUMBER.test(wanted);
  const accepts = (field: unknown): boolean => {
    const value = ordersNumbers && typeof field === "string" ? (parseNumber(field) ?? field) : field;
    if (typeof value === "object" && value !== null) return false;
    if (operator === "~") return String(value).toLowerCase().includes(lowerCase);
    const isNumber = typeof value === "number" || typeof value === "bigint";
    const [left, right] = isNumber ? [value, number] : [String(value), wanted];
    if (left <= right && left >= right) return operator.endsWith("=");
    return (isNumber || typeof value === "string") && (operator[0] === "<" ? left < right : operator[0] === ">" && left > right);
  };
  /** Whether any value at the path passes the test. A path goes through every item of an array, unless it has an index. */
  const reaches = (value: unknown, at: number, test: typeof accepts, isItem = false): boolean => {
    const step = steps[at];
    if (Array.isArray(value) && typeof step !== "number") return !isItem && value.some((item) => reaches(item, at, test, true));
    if (step === undefined) return test(value);
    return typeof value === "object" && value !== null && Object.hasOwn(value, step) && reaches(Reflect.get(value, step), at + 1, test);
  };
  return (body) => (operator === "!=" ? reaches(body, 0, () => true) && !reaches(body, 0, accepts) : reaches(body, 0, accepts));
}
