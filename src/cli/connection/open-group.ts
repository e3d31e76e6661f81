/** Opens a consumer group. Only the Pico protocol has groups. */
import { isStreamError } from "../../client/core/errors/stream-error.ts";
import type { PicoGroup } from "../../client/pico/group.ts";
import { PicoClient } from "../../client/pico-client.ts";
import { PicoError } from "../../lib/errors.ts";
import type { RawValue } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";
import { type ClientSettings, toClientOptions } from "./client-flags.ts";
import type { OutageNotice } from "./outage-notice.ts";

/** Without `notice`, requests do not outlast an outage. Throws `unsupported` over Durable Streams. */
export function openGroupClient(settings: ClientSettings, notice: OutageNotice | null = null): PicoClient {
  if (settings.protocol === "ds") throw unsupported("Durable Streams has no consumer groups; use --protocol pico");
  return new PicoClient(toClientOptions(settings, notice));
}

/** Throws `settings` for an invalid name. */
export function openGroup(settings: ClientSettings, name: RawValue, notice: OutageNotice | null = null): PicoGroup {
  const client = openGroupClient(settings, notice);
  try {
    return client.group(name.text);
  } catch (error) {
    throw isStreamError(error, "bad_request") ? new PicoError("settings", error.message, { flag: name.origin }, error) : error;
  }
}
