/** Checks the address of a listener that a node has besides those for HTTP. */
import { PicoError } from "../../lib/errors.ts";
import { formatListenAddress, type ListenAddress, type Settings } from "../../node/config/settings.ts";
import { assertBindAllowed, type FlagValues } from "../framework/flag-values.ts";

/** Throws `settings` if `listen`, the value of `flag`, is open to other machines without auth, or is taken by a listener in `settings`. */
export function checkFurtherListener(flag: string, listen: ListenAddress, values: FlagValues, settings: Settings): void {
  const { auth, pico, durableStreams, admin, kafka } = settings;
  assertBindAllowed(values.text(flag)?.origin ?? flag, listen, values.isOn("--insecure-allow-remote") || auth?.isRequired === true);
  const others = [
    ["--listen", pico ?? durableStreams],
    ["--ds-listen", durableStreams],
    ["--admin-listen", admin],
    // Kafka's default port gives way.
    ["--kafka-listen", kafka?.isPortOptional === true ? null : kafka],
  ] as const;
  const [otherFlag] = others.find(([, other]) => other?.listen.host === listen.host && other.listen.port === listen.port) ?? [];
  if (otherFlag === undefined || listen.port === 0) return;
  throw new PicoError("settings", `${flag} and ${otherFlag} are both ${formatListenAddress(listen)}; give each listener its own port`, {
    flag,
  });
}
