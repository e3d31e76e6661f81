/** Orders about one node: its weight, and its removal for good. */
import { Type as t } from "@sinclair/typebox";
import { PicoError } from "../lib/errors.ts";
import { NODE_ID_MAX, NODE_ID_MIN, SLOTS_MAX } from "../lib/limits.ts";
import { shorten } from "../protocol/shorten.ts";
import { jsonAnswer } from "./admin-answer.ts";
import type { AdminRoute } from "./admin-route.ts";
import { NodeAnswer } from "./admin-schemas.ts";
import type { AdminSource } from "./admin-source.ts";
import { NODE_EXAMPLE } from "./cluster-routes.ts";
import type { ParameterAbout } from "./operation-about.ts";
import { refusal, refusalsOfOrder } from "./order-answers.ts";
import { JsonBodies } from "./request-json.ts";
import { RemovedNodeAnswer, SlotsOrder } from "./transfer-schemas.ts";

const NODE_PARAMETER: ParameterAbout = {
  name: "id",
  in: "path",
  description: "Node id.",
  schema: t.Integer({ minimum: NODE_ID_MIN, maximum: NODE_ID_MAX }),
  example: "2",
};

const UNKNOWN = refusal("No node has the id, or it was removed", "there is no node 9");
const UNAVAILABLE = "This node does not serve, or the database does not answer";

export function setSlotsRoute(source: AdminSource): AdminRoute {
  const bodies = new JsonBodies(SlotsOrder);
  return {
    method: "POST",
    path: "/admin/nodes/{id}",
    about: {
      tag: "Cluster",
      summary: "Set the slots of a node",
      description:
        "Slots are a node's capacity weight: the node that runs maintenance moves streams towards each node's share, a few at a time. " +
        "With 0 all of its streams move away, and none comes; it serves what it has until then. Outlives restarts, until the node is started with another `--slots` than before.",
      parameters: [NODE_PARAMETER],
      body: {
        description: "The new weight",
        isRequired: true,
        contents: { "application/json": { schema: SlotsOrder, example: { slots: 4 } } },
      },
      answers: {
        200: { description: "The node as it is now", schema: NodeAnswer, example: { ...NODE_EXAMPLE, slots: 4 } },
        404: UNKNOWN,
        ...refusalsOfOrder({ badBody: `slots of the body is -1: Expected integer to be greater or equal to 0`, unavailable: UNAVAILABLE }),
      },
    },
    handle: async (exchange, rest) => {
      const nodeId = parseNodeId(rest);
      const order = await bodies.read(exchange, null);
      if (order === null) {
        throw new PicoError("bad_request", `the request has no body; send {"slots": N} with N from 0 to ${SLOTS_MAX}`, { what: "body" });
      }
      return jsonAnswer(exchange, 200, await source.setSlots(nodeId, order.slots));
    },
  };
}

export function removeNodeRoute(source: AdminSource): AdminRoute {
  return {
    method: "DELETE",
    path: "/admin/nodes/{id}",
    about: {
      tag: "Cluster",
      summary: "Remove a node for good",
      description:
        "Takes a node out of the lists that is stopped, or that died and was recovered. Its streams are nobody's, or its heir's, already. " +
        "One that is live or in recovery is refused. A node that is started under the id again is a member again.",
      parameters: [NODE_PARAMETER],
      answers: {
        200: { description: "It is removed", schema: RemovedNodeAnswer, example: { nodeId: 2, removed: true } },
        400: refusal("The id is no number", 'node id "x" is no whole number'),
        404: UNKNOWN,
        409: refusal("It is live, or being recovered", "node 2 at http://127.0.0.1:4437 is live; stop it first"),
        503: refusalsOfOrder({ badBody: "", unavailable: UNAVAILABLE })[503],
      },
    },
    handle: async (exchange, rest) => jsonAnswer(exchange, 200, await source.removeNode(parseNodeId(rest))),
  };
}

function parseNodeId(text: string): number {
  const nodeId = /^-?\d{1,10}$/.test(text) ? Number(text) : Number.NaN;
  if (nodeId >= NODE_ID_MIN && nodeId <= NODE_ID_MAX) return nodeId;
  const what = `node id ${shorten(text)} is no whole number from ${NODE_ID_MIN} to ${NODE_ID_MAX}`;
  throw new PicoError("bad_request", what, { what: "node id" });
}
