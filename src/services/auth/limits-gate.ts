/** An older node would ignore limits and subjects, and store a subject that a client has forged. So neither exists while one can run. */
import { unavailable } from "../../lib/errors.ts";
import { supports } from "../../metadata/commands/features.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";

/** Resolves once the log keeps out the older nodes. Rejects with `unavailable` while one is live. */
export async function enableTokenLimits(metadata: Pick<Metadata, "view" | "propose">): Promise<void> {
  if (supports(metadata.view, "tokenLimits")) return;
  const outcome = await metadata.propose({ type: "enable_token_limits" }).outcome;
  if (!outcome.applied) throw unavailable(`limits and subjects could not be turned on (${outcome.code})`);
}
