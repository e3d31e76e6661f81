/** Who may download a payload, or sign its URL. */
import type { Grant } from "../../../services/auth/grant.ts";
import type { PayloadService } from "../../../services/payloads/payload-service.ts";

/** Rejects unless the grant may read the payload's stream or a fork of that. */
export async function requirePayload(payloads: PayloadService, grant: Grant, path: string): Promise<void> {
  grant.require("read");
  if (grant.coversAllStreams || (await payloads.streamsOf(path)).some((name) => grant.covers(name))) return;
  throw grant.refusal("does not cover the stream of this payload, or that stream is deleted");
}
