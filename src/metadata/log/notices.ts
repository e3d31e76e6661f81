/** A *notice* is an empty hidden stream that states a fact by its name. Every node finds it in its view. */
import { unavailable } from "../../lib/errors.ts";
import { NOTICE_SETTINGS } from "../state/notice-settings.ts";
import type { Metadata } from "./metadata.ts";

/** Needs no WAL, so a node can call it before it serves. It is safe to repeat. `streamId` must be one that the proposer has reserved. */
export async function postNotice(metadata: Pick<Metadata, "view" | "propose">, name: string, streamId: number): Promise<void> {
  if (metadata.view.streamByName(name) !== null) return;
  const outcome = await metadata.propose({ type: "create_stream", streamId, name, settings: NOTICE_SETTINGS, isClosed: false, fork: null })
    .outcome;
  if (!outcome.applied && outcome.code !== "name_taken") throw unavailable(`the notice "${name}" was rejected (${outcome.code})`);
}
