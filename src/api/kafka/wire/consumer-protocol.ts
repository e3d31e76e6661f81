/** The subscriptions and assignments that consumers put in the opaque bytes of JoinGroup and SyncGroup: a version, then a message. */
import { concatBytes } from "../../../lib/bytes.ts";
import { messageCodec } from "./message-codec.ts";
import type { Messages } from "./messages.ts";
import { WireReader } from "./reader.ts";
import type { Decoded, Sparse } from "./schema.ts";
import { WireWriter } from "./writer.ts";

type ConsumerMessage = "ConsumerProtocolSubscription" | "ConsumerProtocolAssignment";

/** Later versions only append fields, so they are read as this one. */
const VERSION_MAX = 3;

/** Throws `KafkaError` if the bytes are malformed or empty. A member without an assignment may have empty bytes. */
export function decodeConsumerMessage<Name extends ConsumerMessage>(name: Name, bytes: Uint8Array): Decoded<Messages[Name]> {
  const reader = new WireReader(bytes);
  const version = reader.int16();
  if (version < 0) throw reader.malformed(`the version of a ${name} is ${version}`);
  return messageCodec(name, Math.min(version, VERSION_MAX)).read(reader);
}

/** The version with which `decodeConsumerMessage` has read these bytes. */
export function consumerVersionOf(bytes: Uint8Array): number {
  return Math.min(new WireReader(bytes).int16(), VERSION_MAX);
}

export function encodeConsumerMessage<Name extends ConsumerMessage>(
  name: Name,
  version: number,
  message: Sparse<Messages[Name]>,
): Uint8Array {
  const writer = new WireWriter();
  writer.u16(version);
  messageCodec(name, version).write(writer, message);
  return concatBytes(writer.chunks());
}
