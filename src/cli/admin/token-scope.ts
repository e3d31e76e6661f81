/** The scope of `pico admin tokens issue`: built from flags, or read as JSON. */

import fs from "node:fs/promises";
import { resolve } from "node:path";
import { ROLES, scopeOfRoleOn, VIEW_OPERATIONS } from "../../domain/auth/roles.ts";
import {
  AUDIENCES,
  type Audience,
  type GroupFlags,
  OPERATION_GROUPS,
  type OperationGroup,
  PERMISSIONS,
  ROOT_SCOPE,
  type ScopeInput,
} from "../../domain/auth/scope.ts";
import { isStreamPermission } from "../../domain/auth/scope-operations.ts";
import { isObject } from "../../lib/encoding/json-value.ts";
import { messageOf, PicoError } from "../../lib/errors.ts";
import { LIMIT_FLAGS, readLimits } from "../connection/limit-flags.ts";
import { GROUP_FLAG, PREFIX_HELP, parsePrefix, readConsumerGroups, readWords } from "../connection/scope-flags.ts";
import { readStreams, readStreamsWithRights } from "../connection/stream-rights.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { invalidDuration, parseDuration } from "../framework/quantities.ts";
import { decodeText, readInputText } from "../framework/text-file.ts";

const STREAM_AUDIENCES: readonly Audience[] = ["pico", "durable_streams", "kafka"];
const LIFETIME_MS_MAX = 36_500 * 86_400_000;

function repeatable(flag: string, value: string, help: string, defaultText: string | null = null): FlagDefinition {
  return { ...defineCallFlag(flag, value, `${help}; may be repeated`, defaultText), isRepeatable: true };
}

/** The flags that `--scope` replaces. */
const PART_FLAGS: readonly FlagDefinition[] = [
  {
    ...defineCallFlag("--role", "ROLE", `for a colleague: ${ROLES.join(", ")}; covers all streams unless you name some`, null),
    // Otherwise the parser would keep only the last role, and a second one could not be refused.
    isRepeatable: true,
  },
  repeatable("--prefix", "PREFIX", PREFIX_HELP),
  repeatable("--stream", "STREAM", "one stream or topic"),
  defineCallFlag("--view", null, "allow view, head and list: look at records, tables, groups and queues, and change nothing", null),
  defineCallFlag("--read", null, "allow read, head and list: like --view, and also receive, settle and commit", null),
  defineCallFlag("--write", null, "allow create, append, trim, close and delete", null),
  repeatable("--op", "OPERATION", "allow one operation, such as append or cluster_read"),
  GROUP_FLAG,
  defineCallFlag("--auto-prefix", null, "make the holder's stream names relative to the only --prefix", null),
  defineCallFlag("--admin-read", null, "allow inspecting the cluster, its nodes and its streams", null),
  defineCallFlag("--admin-write", null, "allow changing the cluster, as in moving streams", null),
  repeatable("--tokens-prefix", "PREFIX", "allow listing, issuing and revoking the tokens whose ids start with this"),
  defineCallFlag("--all-tokens", null, "like --tokens-prefix, for every id", null),
  repeatable("--audience", "NAME", `where the token is valid: ${AUDIENCES.join(", ")}`, "wherever its permissions apply"),
  ...LIMIT_FLAGS,
];

export const SCOPE_FLAGS: readonly FlagDefinition[] = [
  ...PART_FLAGS,
  defineCallFlag("--expires-in", "DURATION", "lifetime, such as 12h or 30d", "unlimited"),
  defineCallFlag("--scope", "JSON", "the scope as in the admin API, or @FILE, or @- for stdin; combines only with --expires-in", null),
];

/** The node validates the result. Throws `settings`. */
export async function readScope({ values, self }: CommandCall): Promise<object> {
  const json = values.text("--scope");
  for (const { flag } of PART_FLAGS) values.assertAtMostOne(["--scope", flag]);
  const lifetime = values.text("--expires-in");
  const expiry = lifetime === null ? {} : { expiresAtMs: self.clock.nowMs() + parseLifetime(lifetime) };
  return { ...(json === null ? buildScope(values) : await readJsonScope(json, self)), ...expiry };
}

function parseLifetime(given: RawValue): number {
  const lifetimeMs = parseDuration(given.text) ?? 0;
  if (lifetimeMs > 0 && lifetimeMs <= LIFETIME_MS_MAX) return lifetimeMs;
  throw invalidDuration(given, "is not a duration of up to 100 years; write it as in 15m, 12h or 30d");
}

function buildScope(values: FlagValues): ScopeInput {
  const namedStreams = readStreams(values);
  const namedTokens = (values.isOn("--all-tokens") ? [""] : values.list("--tokens-prefix").map(parsePrefix)).map((prefix) => ({ prefix }));
  const roleName = values.choice("--role", ROLES);
  const withRights = readStreamsWithRights(values, "--stream /a --read --prefix /b/ --write");
  const otherRole = values.list("--role").find(({ text }) => text !== roleName);
  if (otherRole !== undefined) throw invalidFlagValue(otherRole, `is followed by --role ${roleName}, but a token has one role; keep one`);
  const streams = roleName !== null && namedStreams.length === 0 ? ROOT_SCOPE.streams : namedStreams;
  const role = roleName === null ? null : scopeOfRoleOn(roleName, streams);
  const tokens = role !== null && namedTokens.length === 0 ? role.tokens : namedTokens;
  const namedOps = [...(values.isOn("--view") ? VIEW_OPERATIONS : []), ...readWords(values, "--op", PERMISSIONS)];
  const ops = role === null ? namedOps : [...new Set([...role.ops, ...namedOps])];
  const hasOperationOf = (group: OperationGroup) =>
    (group === "stream" && ops.includes("view")) ||
    Object.values(OPERATION_GROUPS[group]).some((list: readonly string[]) => ops.some((operation) => list.includes(operation)));
  // Naming a token operation restricts --tokens-prefix to it.
  const managesTokens = tokens.length > 0 && !hasOperationOf("tokens");
  const addedToRole = (group: OperationGroup, { read, write }: GroupFlags): GroupFlags => ({
    read: read || role?.groups[group].read === true,
    write: write || role?.groups[group].write === true,
  });
  const groups = {
    stream: addedToRole("stream", { read: values.isOn("--read"), write: values.isOn("--write") }),
    tokens: addedToRole("tokens", { read: managesTokens, write: managesTokens }),
    admin: addedToRole("admin", { read: values.isOn("--admin-read"), write: values.isOn("--admin-write") }),
  };
  const uses = (group: OperationGroup) => groups[group].read || groups[group].write || hasOperationOf(group);
  const isAdmin = uses("admin") || uses("tokens");
  const autoPrefixStreams = values.isOn("--auto-prefix");
  if (!uses("stream") && !isAdmin)
    throw incomplete("--read", "the token would allow nothing; add --role, --view, --read, --write, --op or --admin-read");
  if (uses("stream") && streams.length === 0) throw incomplete("--prefix", "no stream is named; add --stream or --prefix (/ for all)");
  if (uses("tokens") && tokens.length === 0) throw incomplete("--op", "no token id is named; add --tokens-prefix or --all-tokens");
  if (autoPrefixStreams && (values.list("--prefix").length !== 1 || streams.length !== 1)) {
    throw incomplete("--auto-prefix", "--auto-prefix needs exactly one --prefix, and no --stream");
  }
  const given = readWords(values, "--audience", AUDIENCES);
  const needed: Audience[] = [...(uses("stream") ? STREAM_AUDIENCES : []), ...(isAdmin ? (["admin"] as const) : [])];
  const audiences = given.length > 0 ? given : needed;
  const scope = { streams, tokens, groups, ops, audiences, autoPrefixStreams, ...readConsumerGroups(values), ...readLimits(values) };

  if (withRights === null) return scope;
  const otherOps = ops.filter((operation) => !isStreamPermission(operation));
  return { ...scope, streams: withRights, groups: { tokens: groups.tokens, admin: groups.admin }, ops: otherOps };
}

function incomplete(flag: string, message: string): PicoError {
  return new PicoError("settings", message, { flag });
}

async function readJsonScope(given: RawValue, self: ProgramProcess): Promise<object> {
  const isFile = given.text.startsWith("@");
  const text = isFile ? await readScopeFile(given, self) : given.text;
  if (text === null) throw invalidFlagValue(given, "is not UTF-8 text; save it as UTF-8");
  let scope: unknown;
  try {
    scope = JSON.parse(text);
  } catch (error) {
    // The parser quotes the text, and a file given by mistake may hold a token.
    const reason = messageOf(error).replace(/ "[\w-]{20,}"/, "");
    throw invalidFlagValue(given, `is not valid JSON: ${reason}${isFile ? "" : "; to name a file, write @FILE"}`);
  }
  if (isObject(scope)) return scope;
  throw invalidFlagValue(
    given,
    'is not a JSON object; write one such as {"streams":[{"prefix":"/a/"}],"ops":["read"],"audiences":["pico"]}',
  );
}

async function readScopeFile(given: RawValue, self: ProgramProcess): Promise<string | null> {
  if (given.text === "@-") return readInputText(self.input);
  return fs.readFile(resolve(self.workingDirectory, given.text.slice(1))).then(decodeText, (error: unknown) => {
    throw invalidFlagValue(given, `cannot be read: ${messageOf(error)}`);
  });
}
