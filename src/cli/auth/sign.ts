/** `pico auth sign`: asks a node for a short-lived token, or for a URL that carries one. */

import { hasSubcode } from "../../client/core/errors/subcodes.ts";
import { pathOf, withQuery } from "../../client/core/stream/stream-path.ts";
import { durableStreamsError } from "../../client/durable-streams/errors.ts";
import { accessTokenOf, placeholderFor, signOrFail } from "../../client/http/sign.ts";
import { Transport } from "../../client/http/transport.ts";
import { picoError } from "../../client/pico/errors.ts";
import type { Matcher } from "../../domain/auth/matcher.ts";
import { STREAM_PERMISSIONS, type StreamMatcher, type StreamPermission } from "../../domain/auth/scope.ts";
import { SIGNED_TOKEN_SECONDS_MAX } from "../../domain/limits.ts";
import { PicoError } from "../../lib/errors.ts";
import { readClientSettings, toClientOptions } from "../connection/client-flags.ts";
import { LIMIT_FLAGS, readLimits } from "../connection/limit-flags.ts";
import { GROUP_FLAG, PREFIX_HELP, parseExactStream, readConsumerGroups, readWords } from "../connection/scope-flags.ts";
import { readStreams, readStreamsWithRights } from "../connection/stream-rights.ts";
import type { CommandCall, CommandDefinition } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { printNote } from "../framework/print-note.ts";
import { readSeconds } from "../framework/quantities.ts";
import { printLines } from "../output/stream-lines.ts";

const RIGHTS_EXAMPLE = "--stream /a --ops view --prefix /b/ --ops append";

export const AUTH_SIGN_COMMAND: CommandDefinition = {
  name: "sign",
  summary: "print a short-lived token, or a URL that carries one",
  description: [
    "The token is for the given streams and operations, which your own token must allow. It works as a bearer token and as the " +
      "query parameter access_token. It is not stored, and ends early if your own token is revoked.",
    `To give streams different operations, follow each --stream or --prefix with its own, as in ${RIGHTS_EXAMPLE}.`,
    "--url prints the URL of one stream with the token. If the token can read, it is the URL of the event stream, for an EventSource.",
  ],
  operands: [{ name: "STREAM...", help: "names of streams or topics", isOptional: true }],
  flags: [
    { ...defineCallFlag("--prefix", "PREFIX", `${PREFIX_HELP}; may be repeated`, null), isRepeatable: true },
    { ...defineCallFlag("--stream", "STREAM", "one stream or topic; may be repeated", null), isRepeatable: true },
    { ...defineCallFlag("--ops", "LIST", `operations, with commas: ${STREAM_PERMISSIONS.join(", ")}`, "read,head"), isRepeatable: true },
    GROUP_FLAG,
    defineCallFlag("--ttl", "DURATION", "how long the token is valid, at most 1d", "10m"),
    defineCallFlag("--subject", "TEXT", "who holds the token; the server stamps it on each record that the token appends", null),
    ...LIMIT_FLAGS,
    defineCallFlag("--url", null, "print a URL instead of the token", null),
    defineCallFlag("--json", null, "print the token, its expiry and any URL as JSON", null),
  ],
  isClient: true,
  examples: [
    { line: "pico auth sign /chat/42 --ops view --url", description: "let a page follow one stream for ten minutes" },
    { line: "pico auth sign --prefix /room/7/ --ops view,append --ttl 1h", description: "share some streams for an hour" },
  ],
  run: sign,
};

async function sign({ operands, values, self }: CommandCall): Promise<number> {
  const { streams, ops } = readRights(operands, values);
  if (streams.length === 0) throw new PicoError("settings", "there is nothing to sign; give a STREAM or --prefix", { flag: "STREAM" });
  const [name] = streams.flatMap((matcher) => ("exact" in matcher ? matcher.exact : []));
  const isUrl = values.isOn("--url");
  if (isUrl && (name === undefined || streams.length > 1)) {
    throw new PicoError("settings", "--url needs exactly one STREAM, and no --prefix", { flag: "--url" });
  }
  const ttlSeconds = readSeconds(values, "--ttl", SIGNED_TOKEN_SECONDS_MAX);
  if (ttlSeconds === 0) throw invalidFlagValue({ text: "0", origin: "--ttl" }, "is too short; use 1s or more");
  const subject = values.text("--subject")?.text;
  const holder = { ...(subject === undefined ? {} : { subject }), ...readConsumerGroups(values), ...readLimits(values) };
  const settings = await readClientSettings(values, self);
  const transport = new Transport(toClientOptions(settings), settings.protocol === "pico" ? picoError : durableStreamsError);
  const options = {
    streams,
    ...holder,
    ...(ops.length === 0 ? {} : { ops }),
    ...(ttlSeconds === null ? {} : { ttlSeconds }),
  };
  const signed = await signOrFail(transport, options).catch((error: unknown) => {
    // A node without auth has a URL to print, but no token.
    if (!isUrl || !hasSubcode(error, "auth_off")) throw error;
    printNote(self, "the node runs without --auth required, so this URL is unrestricted and does not expire");
    return placeholderFor(transport, options);
  });
  const events =
    ops.length === 0 || ops.includes("read") || ops.includes("view")
      ? { offset: settings.protocol === "ds" ? "-1" : undefined, live: "sse" }
      : {};
  const base = transport.linkBase;
  const url = isUrl && name !== undefined ? base + withQuery(pathOf(name), { ...events, access_token: accessTokenOf(signed) }) : undefined;
  await printLines(self, [values.isOn("--json") ? JSON.stringify({ ...signed, url }) : (url ?? signed.token)]);
  return 0;
}

/** The result's `ops` is empty if each stream has its own operations, or if none are named. */
function readRights(operands: readonly string[], values: FlagValues): { streams: StreamMatcher[]; ops: StreamPermission[] } {
  const ops = readWords(values, "--ops", STREAM_PERMISSIONS);
  const streams: Matcher[] = [...operands.map((text) => parseExactStream({ text, origin: "STREAM" })), ...readStreams(values)];
  const withRights = readStreamsWithRights(values, RIGHTS_EXAMPLE, operands);
  return withRights === null ? { streams, ops } : { streams: withRights, ops: [] };
}
