/** `pico doctor`: checks for problems that would keep a node from starting or running well, and prints one line per finding. */

import { utf8Encoder } from "../../lib/bytes.ts";
import { formatCount } from "../../lib/format-count.ts";
import { runChecks } from "../../node/ops/doctor/doctor.ts";
import type { Finding } from "../../node/ops/doctor/finding.ts";
import type { CommandDetails } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { EXIT_CODE_INTERRUPTED } from "../framework/program-process.ts";
import { hasColors, paint } from "../framework/terminal-text.ts";
import { SERVE_FLAGS } from "./serve-flags.ts";
import { readServeSettings } from "./serve-settings.ts";

const COLORS = { ok: "green", warn: "yellow", fail: "red" } as const;
const LEVEL_WIDTH = 4;
const WHAT_WIDTH = 20;

interface Verdicts {
  readonly passed: string;
  readonly failed: string;
}

const NODE_VERDICTS: Verdicts = { passed: "pico serve can run here", failed: "pico serve cannot run well here" };
const TOKEN_VERDICTS: Verdicts = { passed: "the token is accepted", failed: "the token is refused" };

export const DOCTOR_COMMAND: CommandDetails = {
  description: [
    "Pass the same flags and environment as to pico serve. Checks directories, free space, file systems, the node lock, buckets, the " +
      "database with its snapshot and command log, whether it fits the stored data, the outbox's tables and rights, listener ports, " +
      "TLS files, the limits on memory and open files, and the clock. It changes nothing, apart from creating and deleting one small object in " +
      "a bucket. You can run it while the node is running, as the same user.",
    "Prints one line per check: ok, warn or fail, the name of the check, the result, and a remedy for any problem. A summary goes to " +
      "stderr. Exits with 1 if a check fails.",
    "With --user-token, it says why a node with these flags refuses that token, or which scope the user gets.",
  ],
  operands: [],
  flags: [
    defineCallFlag(
      "--user-token",
      "TOKEN",
      "check only this access token of an OpenID Connect provider's user; - reads it from stdin",
      null,
    ),
    ...SERVE_FLAGS,
  ],
  isClient: false,
  examples: [
    { line: "pico doctor", description: "check the default configuration" },
    { line: "pico doctor --data-dir /var/lib/pico --listen 127.0.0.1:8080", description: "check a node that runs with these flags" },
    { line: "pico doctor --user-token - < user.jwt", description: "find out why a user cannot sign in" },
  ],
  async run({ values, self }) {
    const settings = readServeSettings(values, self.workingDirectory, self);
    const userToken = values.text("--user-token");
    const findings =
      userToken === null
        ? runChecks(settings, self.clock)
        : await (await import("./doctor-user-token.ts")).startUserTokenChecks(userToken, settings, self);
    if (findings === null) return EXIT_CODE_INTERRUPTED;
    const isColored = hasColors(self.environment, self.isOutputTerminal);
    const counts = { ok: 0, warn: 0, fail: 0 };
    const unchecked: string[] = [];
    for await (const finding of findings) {
      counts[finding.level] += 1;
      if (finding.unchecked !== undefined) unchecked.push(finding.unchecked);
      await self.output.write(utf8Encoder.encode(lineOf(finding, isColored)));
    }
    self.errors.write(`${summarize(counts, unchecked, userToken === null ? NODE_VERDICTS : TOKEN_VERDICTS)}\n`);
    return counts.fail > 0 ? 1 : 0;
  },
};

function summarize({ warn, fail }: Readonly<Record<Finding["level"], number>>, unchecked: readonly string[], verdicts: Verdicts): string {
  const warnings = warn === 0 ? "" : `, ${formatCount(warn, "warning")}`;
  if (fail > 0) return `${formatCount(fail, "failure")}${warnings}: ${verdicts.failed}`;
  if (unchecked.length === 0) return `${verdicts.passed}${warnings}`;
  return `${verdicts.passed} as far as checked${warnings}; not checked: ${unchecked.join(" and ")}`;
}

function lineOf({ level, what, detail }: Finding, isColored: boolean): string {
  const word = paint(COLORS[level], level.padEnd(LEVEL_WIDTH), isColored);
  return `${word}  ${what.padEnd(WHAT_WIDTH)}  ${detail.replace(/\s*[\r\n]+\s*/g, " ")}\n`;
}
