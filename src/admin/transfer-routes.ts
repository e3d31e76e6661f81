/** Moving one stream to another node. */
import { PicoError } from "../lib/errors.ts";
import { STREAM_NAME_BYTES_MAX } from "../lib/limits.ts";
import { shorten } from "../protocol/shorten.ts";
import { jsonAnswer } from "./admin-answer.ts";
import type { AdminRoute } from "./admin-route.ts";
import type { AdminSource } from "./admin-source.ts";
import { refusal, refusalsOfOrder } from "./order-answers.ts";
import { JsonBodies } from "./request-json.ts";
import { TransferAnswer, TransferOrder } from "./transfer-schemas.ts";

export function transferRoute(source: AdminSource): AdminRoute {
  const bodies = new JsonBodies(TransferOrder);
  return {
    method: "POST",
    path: "/admin/transfer",
    about: {
      tag: "Cluster",
      summary: "Move a stream to another node",
      description:
        "The owner uploads what it has of the stream and lets go of it, and the target takes it over; clients are sent there, and wait for a moment. " +
        "A transfer that does not happen within 30 s ends, and the stream stays where it is. Asking again while it is on its way is answered alike.",
      body: {
        description: "Which stream, and where to",
        isRequired: true,
        contents: { "application/json": { schema: TransferOrder, example: { stream: "/orders/live", toNode: 2 } } },
      },
      answers: {
        202: {
          description: "It is on its way",
          schema: TransferAnswer,
          example: { stream: "/orders/live", streamId: 7, toNode: 2, pending: true },
        },
        404: refusal("No stream has the name", "there is no stream /orders/live"),
        409: refusal("It is on its way to another node", "stream /orders/live is on its way to node 3 already"),
        ...refusalsOfOrder({
          badBody: "node 2 has 0 slots; give it some with set-slots first",
          unavailable:
            "This node does not serve, the target takes no streams now, the stream is in recovery, or the database does not answer",
        }),
      },
    },
    handle: async (exchange) => {
      const order = await bodies.read(exchange, null);
      if (order === null) {
        throw new PicoError("bad_request", 'the request has no body; send {"stream": NAME, "toNode": NODE}', { what: "body" });
      }
      const stream = order.stream.startsWith("/") ? order.stream : `/${order.stream}`;
      // No stream has such a name, and no answer is to grow with its request.
      if (stream.length > STREAM_NAME_BYTES_MAX) throw new PicoError("not_found", `there is no stream ${shorten(stream)}`);
      return jsonAnswer(exchange, 202, await source.transfer({ ...order, stream }));
    },
  };
}
