/** A float of 32 or 16 bits gains digits when it is widened to a double: 19.99 becomes 19.989999771118164. This removes them. */

/** The powers of ten that a double holds exactly. */
const POWERS_OF_TEN = Array.from({ length: 23 }, (_, exponent) => Number(`1e${exponent}`));

/** Returns the number with the fewest digits that `narrow` turns into `value`, which must be one of its results. */
export function shortestFloat(value: number, narrow: (value: number) => number = Math.fround): number {
  if (value === 0 || !Number.isFinite(value)) return value;
  const magnitude = Math.abs(value);
  for (let decimals = -Math.floor(Math.log10(magnitude)); ; decimals++) {
    const rounded = roundTo(magnitude, decimals);
    if (narrow(rounded) === magnitude) return Math.sign(value) * rounded;
  }
}

/** Arithmetic is several times faster than text, and gives the nearest double as long as both operands are exact. */
function roundTo(magnitude: number, decimals: number): number {
  const scale = POWERS_OF_TEN[Math.abs(decimals)];
  if (scale === undefined) return Number(`${Math.round(magnitude * 10 ** decimals)}e${-decimals}`);
  return decimals >= 0 ? Math.round(magnitude * scale) / scale : Math.round(magnitude / scale) * scale;
}
