/** Reads the outbox flags of `pico serve`. */
import { resolve } from "node:path";
import { OUTBOX_POLL_MS_DEFAULT } from "../../domain/limits.ts";
import type { PostgresConfig } from "../../io/sql/postgres/config.ts";
import { PicoError } from "../../lib/errors.ts";
import { hidePostgresUrl, isPostgresUrl, outboxConfigFromUrl } from "../../node/config/postgres-uri.ts";
import type { Settings } from "../../node/config/settings.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";

const POLL_MS_MAX = 3600_000;

/** Returns the application's database, or null without `--outbox`. Throws `settings`, and never shows a password. */
export function readOutboxDatabase(values: FlagValues, workingDirectory: string): PostgresConfig | null {
  const given = values.text("--outbox");
  if (given === null) return null;
  if (!isPostgresUrl(given.text)) {
    const message = `${given.origin} is not a Postgres URL; use postgres://USER:PASSWORD@HOST/DATABASE`;
    throw new PicoError("settings", message, { flag: given.origin });
  }
  return outboxConfigFromUrl(given.text, given.origin, (path) => resolve(workingDirectory, path), values.processEnvironment);
}

/** Throws `settings`. */
export function readOutboxSettings(values: FlagValues, workingDirectory: string): Settings["outbox"] {
  const config = readOutboxDatabase(values, workingDirectory);
  const allowedPrefixes = values.list("--outbox-allow").map(parsePrefix);
  const pollMs = values.number("--outbox-poll-ms", 1, POLL_MS_MAX);
  if (config === null) {
    if (allowedPrefixes.length === 0 && pollMs === null) return undefined;
    const flag = pollMs === null ? "--outbox-allow" : "--outbox-poll-ms";
    throw new PicoError("settings", `${flag} needs --outbox; give the URL of the application's database, or remove ${flag}`, { flag });
  }
  if (allowedPrefixes.length === 0) {
    const message = "--outbox needs --outbox-allow; list the prefixes of the streams that its rows may name, or / for all";
    throw new PicoError("settings", message, { flag: "--outbox-allow" });
  }
  return { config, allowedPrefixes, pollMs: pollMs ?? OUTBOX_POLL_MS_DEFAULT };
}

function parsePrefix({ text, origin }: RawValue): string {
  if (text.startsWith("/") && !/[/*]\*$/.test(text)) return text;
  const remedy = "is not a prefix of stream names; begin it with a slash, as in /app/; only plain text ends with *, as in /mail-*";
  throw invalidFlagValue({ text: hidePostgresUrl(text), origin }, remedy);
}
