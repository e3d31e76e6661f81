/** Opens a stream or a topic with the client of the chosen protocol. */

import { isStreamError } from "../../client/core/errors/stream-error.ts";
import type { ClientOptions } from "../../client/core/options.ts";
import { normalizeName, type PartSelector } from "../../client/core/stream/stream-path.ts";
import { durableStreamsError } from "../../client/durable-streams/errors.ts";
import { Transport } from "../../client/http/transport.ts";
import type { PicoTopic } from "../../client/pico/topic.ts";
import { PicoClient } from "../../client/pico-client.ts";
import { TopicHandle } from "../../client/topic/handle.ts";
import { PicoError } from "../../lib/errors.ts";
import { DURABLE_STREAMS_HEADERS } from "../../wire/header-names.ts";
import { type ClientSettings, toClientOptions } from "./client-flags.ts";
import { DurableStreamClient } from "./durable-stream-client.ts";
import type { OutageNotice } from "./outage-notice.ts";
import { PicoStreamClient } from "./pico-stream-client.ts";
import type { StreamClient } from "./stream-client.ts";
import { rejectStreamUrl } from "./stream-url.ts";

/**
 * Opens a stream, or one part of a topic. With `notice`, reads and appends retry through outages. Throws `settings` for an invalid
 * stream name.
 */
export function openStream(
  settings: ClientSettings,
  name: string,
  notice: OutageNotice | null,
  part: PartSelector | null = null,
): StreamClient {
  const Client = settings.protocol === "pico" ? PicoStreamClient : DurableStreamClient;
  return new Client(settings, parseStreamOperand(name), notice, part);
}

/** The handle does not outlast an outage. Throws `settings` for an invalid name. */
export function openTopic(settings: ClientSettings, name: string, options: ClientOptions = toClientOptions(settings)): TopicHandle {
  if (settings.protocol === "pico") return new PicoClient(options).topic(parseStreamOperand(name));
  return new TopicHandle(new Transport(options, durableStreamsError), DURABLE_STREAMS_HEADERS, parseStreamOperand(name));
}

/** Only the Pico protocol reads a topic as a whole. */
export function openPicoTopic(settings: ClientSettings, name: string, notice: OutageNotice | null): PicoTopic {
  return new PicoClient(toClientOptions(settings, notice)).topic(parseStreamOperand(name));
}

/** Returns the name with its leading slash. Throws `settings` if it is invalid. */
export function parseStreamOperand(name: string): string {
  rejectStreamUrl({ text: name, origin: "STREAM" }, "stream");
  try {
    return normalizeName(name);
  } catch (error) {
    throw isStreamError(error, "bad_request") ? new PicoError("settings", error.message, { flag: "STREAM" }, error) : error;
  }
}
