/** The name under which a transactional id is stored, by its coordinator and by the partitions that ask the coordinator about it. */
import { TRANSACTIONAL_ID_BYTES_MAX } from "../../domain/limits.ts";
import type { Grant } from "../../services/auth/grant.ts";
import { kafkaRootOf } from "../../wire/kafka-name.ts";
import { KafkaError } from "./wire/errors.ts";

/** The operations of which a token needs one for each use of an id. A token that may write transactions may also look at them. */
export const ID_PERMISSIONS = { write: ["append"], describe: ["append", "view", "head"] } as const;
export type IdUse = keyof typeof ID_PERMISSIONS;

/** As for groups, a token with automatic prefixes has ids of its own, and an id that begins with a slash is covered like a stream. */
export function storedIdOf(transactionalId: string, grant: Grant | null, use: IdUse = "write"): string {
  const bytes = Buffer.byteLength(transactionalId);
  if (bytes === 0 || bytes > TRANSACTIONAL_ID_BYTES_MAX)
    throw new KafkaError("INVALID_REQUEST", `a transactional id has 1 to ${TRANSACTIONAL_ID_BYTES_MAX} bytes, but this one has ${bytes}`);
  if (grant === null) return transactionalId;
  const id = rootOf(grant) + transactionalId;
  if (!id.startsWith("/") || grant.allowsAny(ID_PERMISSIONS[use], id)) return id;
  const stream = `the stream ${JSON.stringify(id)}`;
  const purpose = "use a transactional id of this name";
  if (!grant.covers(id)) throw notAuthorized(grant.notCovered(stream, [id], [], purpose));
  throw notAuthorized(grant.refusal(`cannot ${purpose}, because it does not allow the operation append on ${stream}`));
}

export function rootOf(grant: Grant | null): string {
  return grant === null || grant.namePrefix === null ? "" : kafkaRootOf(grant.namePrefix);
}

export function notAuthorized({ message }: Error): KafkaError {
  return new KafkaError("TRANSACTIONAL_ID_AUTHORIZATION_FAILED", message);
}
