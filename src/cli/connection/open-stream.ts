/** Opens a stream with the client of the chosen protocol. */
import { isStreamError } from "../../client/core/stream-error.ts";
import { PicoError } from "../../lib/errors.ts";
import type { ClientSettings } from "./client-flags.ts";
import { DurableStreamClient } from "./durable-stream-client.ts";
import type { OutageNotice } from "./outage-notice.ts";
import { PicoStreamClient } from "./pico-stream-client.ts";
import type { StreamClient } from "./stream-client.ts";
import { rejectStreamUrl } from "./stream-url.ts";

/** With `notice`, reads and appends retry through outages. Throws `settings` for an invalid stream name. */
export function openStream(settings: ClientSettings, name: string, notice: OutageNotice | null): StreamClient {
  rejectStreamUrl({ text: name, origin: "STREAM" }, "stream");
  try {
    return settings.protocol === "pico" ? new PicoStreamClient(settings, name, notice) : new DurableStreamClient(settings, name, notice);
  } catch (error) {
    throw isStreamError(error, "bad_request") ? new PicoError("settings", error.message, { flag: "STREAM" }, error) : error;
  }
}
