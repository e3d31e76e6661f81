/** Finds out whether a process listens at a node's address, without sending anything to it. */
import { connect } from "node:net";
import type { Clock } from "../lib/clock.ts";

/** `unknown` covers a timeout and a name that does not resolve. The runtime reports an unreachable network as `refused`. */
export type PortState = "open" | "refused" | "unknown";

/** Takes an `http` or `https` URL. Never rejects. */
export type PortProbe = (address: string) => Promise<PortState>;

/** Long enough for a round trip between regions. */
const PROBE_TIMEOUT_MS = 1000;

export function createPortProbe(clock: Clock): PortProbe {
  return (address) => {
    const url = URL.parse(address);
    if (url === null) return Promise.resolve("unknown");
    const host = url.hostname.replace(/^\[|\]$/g, "");
    const defaultPort = url.protocol === "https:" ? 443 : 80;
    const port = url.port === "" ? defaultPort : Number(url.port);
    return new Promise((resolve) => {
      const finish = (state: PortState): void => {
        timer.cancel();
        socket.destroy();
        resolve(state);
      };
      const timer = clock.schedule(PROBE_TIMEOUT_MS, () => finish("unknown"));
      const socket = connect({ host, port }, () => finish("open"));
      socket.on("error", (error) => finish(isRefusal(error) ? "refused" : "unknown"));
    });
  };
}

/** A name with several addresses fails with one error for each. */
function isRefusal(error: unknown): boolean {
  if (error instanceof AggregateError) return error.errors.every(isRefusal);
  return error instanceof Error && "code" in error && error.code === "ECONNREFUSED";
}
