/** The topic config `cleanup.policy`, which stands for two settings: `compact`, and whether retention applies as well. */
import { quoteInput } from "../../../wire/quote-input.ts";
import { type CommonValues, optionOf, type StoredSections } from "../../../wire/stream-settings.ts";
import { KafkaError } from "../wire/errors.ts";

export const CLEANUP_POLICY = "cleanup.policy";

function split(list: string): string[] {
  return list.trim() === "" ? [] : list.split(",").map((policy) => policy.trim());
}

/** Null is the default policy. Throws `INVALID_CONFIG`. */
export function readCleanupPolicy(value: string | null): Pick<CommonValues, "compact" | "compactRetention"> {
  const policies = split(value ?? "delete");
  // An empty policy turns retention off in Kafka, whatever its limits are.
  if (policies.length === 0 || policies.some((policy) => policy !== "compact" && policy !== "delete")) {
    const remedy = policies.length === 0 ? "; to keep all records, set retention.ms and retention.bytes to -1" : "";
    throw new KafkaError(
      "INVALID_CONFIG",
      `invalid ${CLEANUP_POLICY} ${quoteInput(value ?? "")}: expected delete, compact or both${remedy}`,
    );
  }
  if (!policies.includes("compact")) return { compact: false, compactRetention: null };
  return { compact: true, compactRetention: policies.includes("delete") ? "apply" : "ignore" };
}

/** A stream that got `compact` over HTTP shows `delete` only if it has a limit, because Kafka Connect insists on `compact` alone. */
export function cleanupPolicyOf(settings: Partial<StoredSections>): string {
  if (!optionOf(settings, "compact")) return "delete";
  const retention = optionOf(settings, "compactRetention") ?? (settings.retention === undefined ? "ignore" : "apply");
  return retention === "apply" ? "compact,delete" : "compact";
}

/** Returns the policy of `settings` with the policies in `list` added or removed. */
export function changeCleanupPolicy(settings: Partial<StoredSections>, operation: "append" | "subtract", list: string): string {
  const current = split(cleanupPolicyOf(settings));
  const given = split(list);
  return (operation === "append" ? [...current, ...given] : current.filter((policy) => !given.includes(policy))).join();
}
