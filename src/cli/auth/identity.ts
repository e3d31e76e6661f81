/** Asks the server what a token allows. */

import { Value } from "@sinclair/typebox/value";
import { parseJson } from "../../client/core/values.ts";
import { durableStreamsError } from "../../client/durable-streams/errors.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import { IdentityResponse } from "../../wire/schemas/identity.ts";
import { type ClientSettings, toClientOptions } from "../connection/client-flags.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { describeScope } from "../output/scope-line.ts";
import { textOrDash } from "../output/text-or-dash.ts";

/** Returns the token's id, subject, scope and expiry as one line, or null if the server has auth off. */
export async function readIdentityLine(settings: ClientSettings): Promise<string | null> {
  const transport = new Transport(toClientOptions(settings), settings.protocol === "pico" ? picoError : durableStreamsError);
  const response = await transport.request({ method: "GET", path: "/_sys/identity", isRepeatable: true });
  const identity = parseJson(new TextDecoder().decode(response.body));
  if (!Value.Check(IdentityResponse, identity) || identity.auth === "off") return null;
  const user = identity.user === undefined ? "" : ` user=${JSON.stringify(identity.user)}`;
  return toPlainLine(`id=${textOrDash(identity.id ?? "")} subject=${textOrDash(identity.subject ?? "")}${user} ${describeScope(identity)}`);
}
