/** Reads the text of a decimal number without rounding it. */

export const DECIMAL = /^([+-]?)(\d+)(?:\.(\d+))?(?:[eE]([+-]?\d+))?$/;

export interface Digits {
  readonly sign: string;
  /** Without the zeros around them. */
  readonly digits: string;
  /** How many places of them are before the point. */
  readonly point: number;
}

/** Returns null unless the text is a number. */
export function digitsOf(text: string): Digits | null {
  const [, sign = "", whole, fraction = "", exponent = "0"] = DECIMAL.exec(text) ?? [];
  if (whole === undefined) return null;
  const all = whole + fraction;
  let [start, end] = [0, all.length];
  while (all[start] === "0") start++;
  while (end > start && all[end - 1] === "0") end--;
  return { sign, digits: all.slice(start, end), point: start === end ? 0 : whole.length - start + Number(exponent) };
}

/** Returns the number times 10^`power` without its fraction. The caller must bound the number, since its exponent can be huge. */
export function scaleDigits({ sign, digits, point }: Digits, power: number): bigint {
  const places = Math.max(0, point + power);
  return BigInt(`${sign}0${digits.slice(0, places).padEnd(places, "0")}`);
}
