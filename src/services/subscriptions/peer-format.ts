/** The messages about subscriptions that nodes send each other. They are JSON objects, and are never stored. */
import { utf8Encoder } from "../../lib/bytes.ts";
import type { FeedPosition } from "../streams/service/tail-feed.ts";

/** A message about topic segments begins with its version instead. */
const OPENING_BRACE = 0x7b;

/** Asks for the receiver's `TailChanges`. */
export interface PollMessage {
  readonly type: "poll";
  readonly reader: string;
  readonly acknowledged: FeedPosition | null;
  readonly waitMs: number;
}

/** Appends an event to a wake stream that the receiver owns. The reply is an `AnnounceReply`. */
export interface AnnounceMessage {
  readonly type: "announce";
  readonly wakeStream: string;
  readonly event: string;
}

export interface AnnounceReply {
  /** Why the event was not stored, or null if it was. */
  readonly problem: string | null;
}

export type SubscriptionMessage = PollMessage | AnnounceMessage;

export function isSubscriptionMessage(bytes: Uint8Array): boolean {
  return bytes[0] === OPENING_BRACE;
}

export function encodeMessage(message: object): Uint8Array {
  return utf8Encoder.encode(JSON.stringify(message));
}

/** The message comes from a node of the cluster, so its shape is trusted. */
export function decodeMessage<Message>(bytes: Uint8Array): Message {
  return JSON.parse(Buffer.from(bytes).toString());
}
