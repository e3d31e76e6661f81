/** Which requests may start while earlier ones of their connection have taken effect, and still wait for their write. */
import type { ApiName } from "../wire/apis.ts";

/** Their responses are about as large as the requests. */
const SMALL_RESPONSE_APIS: ReadonlySet<ApiName | null> = new Set(["Produce", "OffsetCommit", "TxnOffsetCommit", "Heartbeat"]);
/** A short request can have a long response, which stays in memory until the earlier ones are sent. */
const LARGE_RESPONSE_APIS: ReadonlySet<ApiName | null> = new Set(["OffsetFetch", "ConsumerGroupHeartbeat"]);
export const LARGE_RESPONSES_MAX = 16;

export function mayOverlap(api: ApiName | null, inProgress: readonly { readonly api: ApiName | null }[]): boolean {
  if (SMALL_RESPONSE_APIS.has(api)) return true;
  return LARGE_RESPONSE_APIS.has(api) && inProgress.filter((each) => LARGE_RESPONSE_APIS.has(each.api)).length < LARGE_RESPONSES_MAX;
}
