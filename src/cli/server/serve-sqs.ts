/** Reads the SQS flag of `pico serve`. */
import { PicoError } from "../../lib/errors.ts";
import { formatListenAddress, type Settings } from "../../node/config/settings.ts";
import { assertBindAllowed, type FlagValues, parseListenAddress } from "../framework/flag-values.ts";

const FLAG = "--sqs-listen";

/** `settings` are the node's other settings. Throws `settings`. */
export function readSqsSettings(values: FlagValues, settings: Settings): NonNullable<Settings["sqs"]> | null {
  const given = values.text(FLAG);
  if (given === null) return null;
  const { auth, pico, durableStreams, admin, kafka } = settings;
  const listen = parseListenAddress(given);
  assertBindAllowed(given.origin, listen, values.isOn("--insecure-allow-remote") || auth?.isRequired === true);
  const others = [
    ["--listen", pico ?? durableStreams],
    ["--ds-listen", durableStreams],
    ["--admin-listen", admin],
    // Kafka's default port gives way.
    ["--kafka-listen", kafka?.isPortOptional === true ? null : kafka],
  ] as const;
  const [flag] = others.find(([, other]) => other?.listen.host === listen.host && other.listen.port === listen.port) ?? [];
  if (flag === undefined || listen.port === 0) return { listen };
  throw new PicoError("settings", `${FLAG} and ${flag} are both ${formatListenAddress(listen)}; give each listener its own port`, {
    flag: FLAG,
  });
}
