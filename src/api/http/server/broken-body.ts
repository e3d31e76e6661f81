/** Ends a streamed response that cannot be completed. */
import { toRejection } from "../../../wire/error-table.ts";
import { pacedBody } from "./response-budget.ts";

/**
 * Cuts the client's connection, so that it cannot take the body for complete. The runtime prints the error that it is given, outside the
 * log's format. So it is not given an expected rejection, which concerns only the client.
 */
export function breakOff(controller: ReadableStreamDefaultController<Uint8Array>, error: unknown): void {
  controller.error(toRejection(error).status === 500 ? error : undefined);
}

/** Returns a body that passes on the stream of a service, and breaks off if that stream fails. */
export function bodyOfStream(source: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
  const reader = source.getReader();
  return pacedBody({
    async pull(controller) {
      try {
        const { done, value } = await reader.read();
        if (done) controller.close();
        else controller.enqueue(value);
      } catch (error) {
        breakOff(controller, error);
      }
    },
    cancel: (reason) => reader.cancel(reason),
  });
}
