/** Tells workers of a wake: calls the webhook, or appends an event to the wake stream, wherever that is. */

import { decodeUtf8, utf8Encoder } from "../../../lib/bytes.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isObject } from "../../../lib/encoding/json-value.ts";
import { parseRetryAfter } from "../../../lib/encoding/retry-after.ts";
import { isPicoError, messageOf } from "../../../lib/errors.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { isRehearsal } from "../../../metadata/state/restores.ts";
import { tryParseBoundedJson } from "../../../wire/bounded-json.ts";
import type { ClusterStreams } from "../../cluster/cluster-streams.ts";
import { callbackUrl, linkDocument, linkPath } from "../documents.ts";
import type { Offer, WebhookTransport } from "../subscription-service.ts";
import type { SubscriptionKeys } from "./keys.ts";

/** `done` means that the worker has already processed everything in the wake. */
export type NotifyResult =
  | { readonly kind: "accepted" | "done" }
  | { readonly kind: "failed"; readonly problem: string; readonly retryAfterMs?: number | undefined };

export interface NotifierDeps {
  readonly clock: Clock;
  readonly metadata: Metadata;
  readonly cluster: Pick<ClusterStreams, "append">;
  readonly keys: SubscriptionKeys;
  readonly webhooks: WebhookTransport;
  /** Nobody is woken then. Stopping the loops is not enough, because describing a subscription loads it. @default false */
  readonly isOpenedBackup?: boolean | undefined;
}

export class Notifier {
  /** The attempts since the node started. */
  readonly counts = { delivered: 0, failed: 0 };
  readonly #isRehearsal: boolean;

  constructor(private readonly deps: NotifierDeps) {
    this.#isRehearsal = isRehearsal(deps.metadata.view);
  }

  /** A null `baseUrl` stands for this node's own. `onSent` is called only for a webhook. Rejects only for a broken invariant. */
  async notify(offer: Offer, baseUrl: string | null, signal: AbortSignal, onSent: () => void): Promise<NotifyResult> {
    if (this.deps.isOpenedBackup === true) return { kind: "failed", problem: "an opened backup delivers nothing" };
    const { delivery } = offer.config;
    const result = await (delivery.type === "webhook"
      ? this.#callWebhook(delivery.url, offer, baseUrl ?? this.#ownUrl, signal, onSent)
      : this.#announce(delivery.wakeStream, offer));
    this.counts[result.kind === "failed" ? "failed" : "delivered"] += 1;
    return result;
  }

  /** A node without a Durable Streams listener names another node's. */
  get #ownUrl(): string {
    const { view, registration } = this.deps.metadata;
    const nodes = [registration === null ? null : view.registration(registration), ...view.unendedRegistrations()];
    return nodes.find((node) => node?.state === "live" && node.addresses.durableStreams !== null)?.addresses.durableStreams ?? "";
  }

  async #callWebhook(
    url: string,
    { config, wakeId, generation, token, links }: Offer,
    baseUrl: string,
    signal: AbortSignal,
    onSent: () => void,
  ): Promise<NotifyResult> {
    if (this.#isRehearsal) return { kind: "failed", problem: "this cluster is a rehearsal of a restore, and calls no webhooks" };
    const { clock, keys, webhooks } = this.deps;
    const document = {
      subscription_id: config.id,
      wake_id: wakeId,
      generation,
      streams: links.map((link) => linkDocument(config.root, link)),
      callback_url: callbackUrl(baseUrl, config),
      callback_token: token,
    };
    const body = utf8Encoder.encode(JSON.stringify(document));
    try {
      const headers = { "content-type": "application/json", "webhook-signature": keys.sign(body, clock.nowMs()) };
      const { status, retryAfter = null, body: reply } = await webhooks.post({ url, headers, body, onSent }, signal);
      if (status >= 200 && status < 300) return { kind: isDone(reply) ? "done" : "accepted" };
      return {
        kind: "failed",
        problem: `the webhook responded with status ${status}${status < 400 ? "; redirects are not followed" : ""}`,
        // No number is too large here, because the runner shortens the delay to an hour.
        retryAfterMs: parseRetryAfter(retryAfter, clock.nowMs(), Number.POSITIVE_INFINITY),
      };
    } catch (error) {
      return { kind: "failed", problem: messageOf(error) };
    }
  }

  async #announce(wakeStream: string, { config, generation, links }: Offer): Promise<NotifyResult> {
    const { clock, cluster } = this.deps;
    const stream = links[0] === undefined ? "" : linkPath(config.root, links[0]);
    const event = JSON.stringify({ type: "wake", subscription_id: config.id, stream, generation, ts: clock.nowMs() });
    try {
      await cluster.append(wakeStream, [{ key: null, headers: [], body: utf8Encoder.encode(event) }]);
      return { kind: "accepted" };
    } catch (error) {
      if (!isPicoError(error)) throw error;
      const remedy = error.code === "not_found" ? "; create it" : "";
      return { kind: "failed", problem: `failed to append to the wake stream: ${error.message}${remedy}` };
    }
  }
}

function isDone(reply: Uint8Array): boolean {
  const document = tryParseBoundedJson(decodeUtf8(reply) ?? "");
  return isObject(document) && document.done === true;
}
