/** Who may download a payload, or sign its URL. */
import { PAYLOADS_PATH } from "../../../domain/claim-check.ts";
import { parsePayloadPath, payloadPath } from "../../../metadata/state/payload-key.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { PayloadService } from "../../../services/payloads/payload-service.ts";
import type { QueueService } from "../../../services/queues/definitions/queue-service.ts";
import { invalidMember } from "../../../wire/json-object.ts";

interface PayloadAccessDeps {
  readonly payloads: PayloadService;
  readonly queues: QueueService;
}

/**
 * Rejects unless the grant may read the payload's stream or a fork of that. A queue's worker also gets the payloads of its dead letters,
 * because a redrive delivers those copies. Their paths are random, so it knows only those that the queue has shown it.
 */
export async function requirePayload({ payloads, queues }: PayloadAccessDeps, grant: Grant, path: string): Promise<void> {
  grant.require("view");
  const isCovered = (name: string) => grant.allows("view", name) || queues.authorizedBy(grant).coversDeadLetters(name);
  if (grant.allowsUnder("view", "/") || (await payloads.streamsOf(path)).some(isCovered)) return;
  throw grant.refusal("does not cover the stream of this payload with the operation view, or that stream is deleted");
}

/** The token of a download has its caller's whole scope on the path that it names, so that path must be a payload's and nothing else. */
export function readPayloadPath(url: string): string {
  const prefix = `${PAYLOADS_PATH}/`;
  const name = url.startsWith(prefix) ? parsePayloadPath(url.slice(prefix.length).split("?")[0] ?? "") : null;
  if (name === null) throw invalidMember("payload", `the url of a record's payload, which begins with ${prefix}`, url);
  return payloadPath(name);
}
