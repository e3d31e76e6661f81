/**
 * The operations on Durable Streams subscriptions. Each subscription has a hidden stream, whose owner runs it. The methods that take a
 * `SubscriptionName` must be called there, and fail like a request for that stream on any other node.
 *
 * Every result, and every rejection that depends on a subscription's state, is durable and has passed the ownership check. Stream
 * names are absolute and decoded.
 */
import { type ErrorCode, type ErrorDetails, PicoError } from "../../lib/errors.ts";

export const SUBSCRIPTION_STREAM_PREFIX = "subscription ";

export interface SubscriptionName {
  /** The part of the URL's path before `/__ds`, such as `/v1/stream`. It may be empty. */
  readonly root: string;
  readonly id: string;
}

/** A client's stream name begins with a slash, so it cannot be this one. */
export function subscriptionStreamName({ root, id }: SubscriptionName): string {
  return `${SUBSCRIPTION_STREAM_PREFIX}${root}/__ds/${encodeURIComponent(id)}`;
}

/** The inverse of `subscriptionStreamName`. */
export function subscriptionOfStream(streamName: string): SubscriptionName {
  const at = streamName.lastIndexOf("/");
  return {
    root: streamName.slice(SUBSCRIPTION_STREAM_PREFIX.length, at - "/__ds".length),
    id: decodeURIComponent(streamName.slice(at + 1)),
  };
}

export type Delivery = { readonly type: "webhook"; readonly url: string } | { readonly type: "pull-wake"; readonly wakeStream: string };

/** What a subscription was created with. Only the URL of its webhook can change. */
export interface SubscriptionConfig extends SubscriptionName {
  readonly delivery: Delivery;
  /** Relative to the root, and percent-encoded. */
  readonly pattern: string | null;
  /** The initial explicit links, sorted and without duplicates. */
  readonly streams: readonly string[];
  readonly leaseTtlMs: number;
  readonly description: string | null;
}

/** A plain stream, partition or segment that a subscription follows. */
export interface Link {
  readonly name: string;
  /** Such as `?partition=1` for a part of a topic, and otherwise empty. */
  readonly query: string;
  readonly isExplicit: boolean;
  /** The offset of the next record to process. */
  readonly position: number;
  /** Equal to `position` unless the stream has unprocessed records. */
  readonly tail: number;
}

export interface DeliveryFailure {
  /** The number of consecutive failed attempts. It is 0 if wakes are delivered, but no cursor moves. */
  readonly count: number;
  readonly message: string;
  /** Wall clock time. */
  readonly retryAtMs: number;
  /** The delay that the webhook asked for with `Retry-After`, if it did. */
  readonly requestedDelayMs?: number;
}

export interface LinkPageRequest {
  /** `created` is the order of the streams' ids. `lag` puts the greatest first, and has only one page. */
  readonly order: "created" | "lag";
  /** The `next` of the previous page. */
  readonly after: string | null;
  readonly limit: number;
  /** Selects the links of this stream or topic, as a single page with the greatest lag first. The totals then count only those. */
  readonly stream?: string | undefined;
}

export interface LinkTotals {
  readonly linkCount: number;
  /** The links with unprocessed records, and the sum of those records. */
  readonly pendingCount: number;
  readonly lag: number;
}

export interface LinkPage {
  readonly links: readonly Link[];
  /** Absent on the last page. */
  readonly next?: string;
  /** Of all links. Only the first page has them. */
  readonly totals?: LinkTotals;
}

/** Without a `LinkPageRequest`, it has all links, sorted by name. */
export interface SubscriptionDescription extends LinkPage {
  readonly config: SubscriptionConfig;
  readonly createdAtMs: number;
  readonly failure: DeliveryFailure | null;
}

/** What a list shows of a subscription. */
export interface SubscriptionSummary extends Pick<LinkTotals, "linkCount" | "lag"> {
  readonly status: "active" | "failed";
  readonly type: Delivery["type"];
}

/** Identifies the wake that a worker's request is for. */
export interface WakeClaim {
  readonly wakeId: string;
  readonly generation: number;
  readonly token: string;
}

/** A wake, as it is handed to a worker. */
export interface Offer extends WakeClaim {
  readonly config: SubscriptionConfig;
  readonly links: readonly Link[];
}

export interface Ack {
  /** A name, with the query of a partition or segment. */
  readonly unit: string;
  readonly position: number;
}

/** The public half of the key that signs webhooks. */
export interface SigningKey {
  readonly kid: string;
  /** The Ed25519 key, in base64url. */
  readonly x: string;
}

export interface SubscriptionService {
  /**
   * Creates the subscription, or confirms that it exists with this configuration. `baseUrl` is where the client reached the cluster;
   * webhooks name it for their callbacks. If it is undefined, an existing subscription keeps its own.
   */
  create(
    config: SubscriptionConfig,
    baseUrl: string | null | undefined,
    page?: LinkPageRequest,
  ): Promise<SubscriptionDescription & { readonly isNew: boolean }>;
  describe(name: SubscriptionName, page?: LinkPageRequest): Promise<SubscriptionDescription>;
  /** Unlike `describe`, it works on any node. */
  summarize(name: SubscriptionName): Promise<SubscriptionSummary>;
  /**
   * Keeps the cursors and any lease. A wake that has not been delivered goes to the new URL at once. Like each call with `clientGone`, it
   * throws `unavailable` if that aborts while the call waits, for example for the subscription to be loaded.
   */
  setWebhookUrl(name: SubscriptionName, url: string, clientGone?: AbortSignal): Promise<void>;
  /** Returns false if the subscription does not exist. */
  delete(name: SubscriptionName): Promise<boolean>;
  /** Links streams at their current tails. They need not exist yet. */
  addStreams(name: SubscriptionName, streams: readonly string[], clientGone?: AbortSignal): Promise<void>;
  removeStream(name: SubscriptionName, stream: string, clientGone?: AbortSignal): Promise<void>;
  claim(name: SubscriptionName, worker: string, clientGone?: AbortSignal): Promise<Offer>;
  /** Stores all of the acks or none, and extends the lease or, if `isDone`, ends it. Returns whether another wake follows. */
  acknowledge(name: SubscriptionName, claim: WakeClaim, acks: readonly Ack[], isDone: boolean): Promise<boolean>;
  /** Lists the ids under a root, on any node. */
  list(root: string, after: string | null, limit: number): Promise<{ readonly ids: readonly string[]; readonly hasMore: boolean }>;
  /** Lists the subscriptions of all roots that `isListed` accepts, in the order of their streams' names, on any node. */
  listAll(after: string | null, limit: number, isListed: (name: SubscriptionName) => boolean): Promise<readonly SubscriptionName[]>;
  /** The address of this node's Durable Streams listener, or null if it has none. */
  ownUrl(): string | null;
  /** The same on every node. Throws `unavailable` until the cluster secret is loaded. */
  signingKey(): SigningKey;
  /** Whether a stream or topic has this name, in this node's view. */
  isNameTaken(streamName: string): boolean;
}

export interface WebhookRequest {
  readonly url: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array;
  /** Called once the connection is established and has taken the whole body. */
  readonly onSent?: () => void;
}

export interface WebhookResponse {
  readonly status: number;
  /** The value of the `Retry-After` header. */
  readonly retryAfter?: string | undefined;
  /** Empty if it was too long to be a reply. */
  readonly body: Uint8Array;
}

/** Reaches the URLs that the operator allows. */
export interface WebhookTransport {
  /** Returns why the URL may not be called, or null if it may. */
  findProblem(url: string): Promise<string | null>;
  /** Sends one POST, if the URL is allowed, and follows no redirect. Rejects with a message for the user, promptly if `signal` aborts. */
  post(request: WebhookRequest, signal: AbortSignal): Promise<WebhookResponse>;
}

/** The error codes of the Durable Streams protocol. */
const REJECTIONS = {
  SUBSCRIPTION_NOT_FOUND: "not_found",
  SUBSCRIPTION_ALREADY_EXISTS: "conflict",
  WEBHOOK_URL_REJECTED: "bad_request",
  TOKEN_INVALID: "bad_request",
  FENCED: "conflict",
  ALREADY_CLAIMED: "conflict",
  NO_PENDING_WORK: "conflict",
  INVALID_OFFSET: "conflict",
} as const satisfies Record<string, ErrorCode>;

/** The protocol's code travels in the detail `subscriptionCode`. */
export function rejection(subscriptionCode: keyof typeof REJECTIONS, message: string, details: ErrorDetails = {}): PicoError {
  return new PicoError(REJECTIONS[subscriptionCode], message, { subscriptionCode, ...details });
}

export function foreignToken(): PicoError {
  return rejection("TOKEN_INVALID", "this subscription did not issue the token; send the one from the webhook or the claim");
}
