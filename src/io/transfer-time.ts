import { KIB } from "../lib/units.ts";

/** Extra time allowed for transferring `bytes`, so that a connection as slow as 1 MB/s does not time out. */
export function transferMs(bytes: number): number {
  return bytes / KIB;
}
