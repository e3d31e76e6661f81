import type { Settings } from "../../node/config/settings.ts";
import { type FlagValues, parseListenAddress } from "../framework/flag-values.ts";
import { checkFurtherListener } from "./further-listener.ts";

const FLAG = "--sqs-listen";

/** `settings` are the node's other settings. Throws `settings`. */
export function readSqsSettings(values: FlagValues, settings: Settings): NonNullable<Settings["sqs"]> | null {
  const given = values.text(FLAG);
  if (given === null) return null;
  const listen = parseListenAddress(given);
  checkFurtherListener(FLAG, listen, values, settings);
  return { listen };
}
