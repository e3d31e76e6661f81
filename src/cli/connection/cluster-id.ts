/** The value of `--cluster-id`. */
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";

export const CLUSTER_ID_DEFAULT = "picomq";
/** A cluster id must be a valid segment of an object key. */
const CLUSTER_ID = /^(?!\.{1,2}$)[A-Za-z0-9._-]{1,64}$/;

/** Throws `settings`. */
export function readClusterId(values: FlagValues): string {
  const given = values.text("--cluster-id");
  if (given === null) return CLUSTER_ID_DEFAULT;
  if (CLUSTER_ID.test(given.text)) return given.text;
  throw invalidFlagValue(given, "is not a valid cluster id; use 1 to 64 characters from A-Z a-z 0-9 . _ -");
}
