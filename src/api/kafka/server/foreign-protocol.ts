/** Recognizes clients that speak something else on a plain Kafka port. Read as a frame's size, their first bytes exceed any limit. */

const HTTP_START = /^(GET |PUT |POST|HEAD|DELE|OPTI|PATC|PRI )/;
const TLS_HANDSHAKE = 0x16;
const TLS_MAJOR_VERSION = 3;

/** Returns a message for the log, or null if these first bytes of a connection may be Kafka's. */
export function describeForeignProtocol(start: Uint8Array): string | null {
  if (start[0] === TLS_HANDSHAKE && start[1] === TLS_MAJOR_VERSION) {
    return "a client tried TLS on the Kafka listener; turn TLS off in the client, or start this node with --tls-cert and --tls-key";
  }
  return HTTP_START.test(String.fromCharCode(...start.subarray(0, 4)))
    ? "a client sent HTTP to the Kafka listener; use the port of --listen or --admin-listen"
    : null;
}
