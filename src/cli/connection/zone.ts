/** `--zone`, which nodes and the members of groups share. */
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";

/** Throws `settings`. */
export function readZone(values: FlagValues): string | undefined {
  // Kubernetes passes a label that the pod does not have as an empty variable.
  const given = values.text("--zone", values.processEnvironment.PICO_ZONE === "" ? [] : undefined);
  if (given === null || /^[\w./:-]{1,64}$/.test(given.text)) return given?.text;
  throw invalidFlagValue(given, "is not a zone such as eu-west-1a; use up to 64 letters, digits and the characters . _ - : /");
}
