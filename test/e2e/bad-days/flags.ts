/** What the flags of the programs with a limited node have in common. */
import { join } from "node:path";

export const DEFAULT_PROGRAM: string = join(import.meta.dir, "../../../dist/pico");

export function positiveInteger(flag: string, text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`invalid --${flag} "${text}": expected a positive integer`);
  return Number(text);
}
