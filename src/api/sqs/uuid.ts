import { hash } from "node:crypto";

/** Formats 32 hex digits as a UUID of version 4, which is what programs expect of the ids of SQS. */
export function formatUuid(hex: string): string {
  return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-4${hex.slice(13, 16)}-a${hex.slice(17, 20)}-${hex.slice(20, 32)}`;
}

/** Returns the same UUID for the same text. */
export function uuidOf(text: string): string {
  return formatUuid(hash("md5", text));
}
