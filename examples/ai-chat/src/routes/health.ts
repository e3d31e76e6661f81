import { isStreamError } from "picomq-client";
import { pico } from "../pico";

const TIMEOUT_MS = 2000;

/** The other routes wait through an outage of PicoMQ. This one reports it, so that the page can say why nothing arrives. */
export async function checkHealth(): Promise<Response> {
  try {
    await pico.stream("/chats/health").head({ signal: AbortSignal.timeout(TIMEOUT_MS) });
  } catch (error) {
    if (!isStreamError(error, "not_found")) return new Response(null, { status: 503 });
  }
  return new Response(null, { status: 204 });
}
