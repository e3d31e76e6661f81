/** `GET /_sys/identity`, the same in both protocols: who the server takes the client for. */
import { isObject } from "../../lib/encoding/json-value.ts";
import { malformed } from "../core/errors/stream-error.ts";
import type { CallOptions } from "../core/options.ts";
import { parseJson } from "../core/values.ts";
import { IDENTITY_PATH, type Transport } from "./transport.ts";

/** The holder of the client's token. If the server runs without auth, every member is null. */
export interface Identity {
  /** The id of the stored token that gives the rights. */
  readonly id: string | null;
  /** The subject of a signed token, or the id of a provider's user, for which `{sub}` stands in a scope. Null for a stored token. */
  readonly subject: string | null;
  /** The login, address or name of a provider's user, for display. Null if their token has none. */
  readonly user: string | null;
}

export async function readIdentity(transport: Transport, { signal }: CallOptions): Promise<Identity> {
  const response = await transport.request({ method: "GET", path: IDENTITY_PATH, isRepeatable: true, signal });
  const document = parseJson(new TextDecoder().decode(response.body));
  if (!isObject(document) || typeof document.auth !== "string") throw malformed("the response is not an identity");
  return { id: textOrNull(document.id), subject: textOrNull(document.subject), user: textOrNull(document.user) };
}

function textOrNull(value: unknown): string | null {
  return typeof value === "string" ? value : null;
}
