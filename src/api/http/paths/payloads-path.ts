/** The path under which the Pico listener serves payloads. */
import { PAYLOADS_PATH } from "../../../lib/claim-check.ts";

export function isPayloadsPath(rawPath: string): boolean {
  return (
    rawPath.startsWith(PAYLOADS_PATH) && (rawPath.length === PAYLOADS_PATH.length || rawPath.charCodeAt(PAYLOADS_PATH.length) === 0x2f)
  );
}

export function payloadMethods(rawPath: string): string {
  return rawPath === PAYLOADS_PATH ? "POST, OPTIONS" : "GET, HEAD, PUT, OPTIONS";
}
