/** The runtime's limit on the line and the headers of a request, beyond which it responds with 431 before any handler runs. */
import http from "node:http";

/** Applies to every listener of the process. `Bun.serve` has no option for it, but follows this setting of `node:http`. */
export function setRequestHeaderLimit(bytesMax: number): void {
  Object.assign(http, { maxHeaderSize: bytesMax });
}
