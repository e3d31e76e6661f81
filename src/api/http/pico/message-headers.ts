/** `Pico-Delay-Ms` and `Pico-Message-Id`, which become the record headers that steer a message in a queue. */

import { mimeOf } from "../../../lib/encoding/mime.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { SentRecord } from "../../../services/payloads/payload-service.ts";
import { PICO_BINARY_BATCH_TYPE, PICO_HEADERS, PICO_JSON_BATCH_TYPE } from "../../../wire/header-names.ts";
import { MESSAGE_HEADERS, QUEUE_DELAY_MS_MAX, QUEUE_MESSAGE_ID_BYTES_MAX } from "../../../wire/queue-settings.ts";
import { invalidField } from "../../../wire/schema-check.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import type { HeaderRecord } from "../server/exchange.ts";
import { headerBytes } from "../server/header-values.ts";

const NO_HEADERS: SentRecord["headers"] = [];

/** Returns the record headers of a request that has a single record. Throws `bad_request` if they are invalid, or it has a batch. */
export function messageHeadersOf({ queues }: Pick<ProtocolContext, "queues">, headers: HeaderRecord): SentRecord["headers"] {
  const delay = headers[PICO_HEADERS.delayMs] || null;
  const id = headers[PICO_HEADERS.messageId] || null;
  if (delay === null && id === null) return NO_HEADERS;
  if (delay !== null && !(/^\d+$/.test(delay) && Number(delay) <= QUEUE_DELAY_MS_MAX)) {
    throw invalidField("header", PICO_HEADERS.delayMs, `a whole number of milliseconds from 0 to ${QUEUE_DELAY_MS_MAX} (30 days)`, delay);
  }
  if (id !== null && id.length > QUEUE_MESSAGE_ID_BYTES_MAX) {
    throw invalidField("header", PICO_HEADERS.messageId, `a text of at most ${QUEUE_MESSAGE_ID_BYTES_MAX} bytes`, id);
  }
  const mime = mimeOf(headers["content-type"] ?? "");
  if (mime === PICO_JSON_BATCH_TYPE || mime === PICO_BINARY_BATCH_TYPE) {
    const [what, own] = delay === null ? ["Pico-Message-Id", MESSAGE_HEADERS.messageId] : ["Pico-Delay-Ms", MESSAGE_HEADERS.deliverAt];
    const message = `header ${what} does not apply to a batch; give each record the header ${own}`;
    throw new PicoError("bad_request", message, { what: what.toLowerCase() });
  }
  return queues.messageHeaders(delay === null ? null : Number(delay), id === null ? null : headerBytes(id));
}
