/**
 * Writes docs/reference/serve.md from the declarations of the flags of `pico serve`.
 *
 *   bun scripts/serve-reference.ts
 */
import { join } from "node:path";
import { type FlagDefinition, variablesOf } from "../src/cli/framework/flag-definition.ts";
import { SERVE_FLAGS } from "../src/cli/server/serve-flags.ts";

export const SERVE_REFERENCE_PATH = join(import.meta.dir, "../docs/reference/serve.md");

const INTRODUCTION = `# Flags of pico serve

One node needs no flags, and [a cluster](../operate/cluster.md#on-separate-hosts) needs only a few. \`pico doctor\` takes the same flags.

A flag overrides its environment variable. The variable of a flag without a value is \`true\` or \`false\`. A flag whose value ends in \`...\` takes several,
which its variable separates with commas. \`BYTES\` can have a [unit](cli.md#durations-and-sizes), and some defaults [depend on the memory](../operate/memory.md).
The URLs of a [bucket](../operate/object-storage.md#parameters) and of [Postgres](../operate/postgres.md#the-url) take further parameters.

\`bun scripts/serve-reference.ts\` generates this page from \`src/cli/server/serve-flags.ts\`.`;

const TABLE_HEAD = "| flag and variable | default | meaning |\n| --- | --- | --- |";

/** A word of the help without the punctuation around it, so that it can be tested for `CODE_WORD`. */
const WORD = /[^\s,;()]+/g;
/** Matches flags, wildcards, paths, addresses and names with an underscore. */
const CODE_WORD = /^--|[*/_=]|\w[:.]\S/;

/** Returns the page, which has a table for each group of the help. */
export function renderServeReference(flags: readonly FlagDefinition[]): string {
  const groups = Map.groupBy(flags, ({ group }) => group?.replace(/:$/, "") ?? "General");
  const sections = [...groups].map(([heading, members]) => `## ${heading}\n\n${TABLE_HEAD}\n${members.map(renderRow).join("\n")}`);
  return `${[INTRODUCTION, ...sections].join("\n\n")}\n`;
}

function renderRow(definition: FlagDefinition): string {
  const { flag, value, help, defaultText } = definition;
  const syntax = value === null ? flag : `${flag} ${value}`;
  const names = [syntax, ...variablesOf(definition)].map(asCode).join(", ");
  const impliedDefault = value === null ? "false" : "none";
  const cells = [names, markCode(defaultText ?? impliedDefault), markCode(help)];
  return `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;
}

/** The help is plain text, in which Markdown would take a URL for a link and `*` for emphasis. */
function markCode(text: string): string {
  return text.replaceAll(WORD, (word) => (CODE_WORD.test(word) ? asCode(word) : word));
}

function asCode(text: string): string {
  return `\`${text}\``;
}

if (import.meta.main) await Bun.write(SERVE_REFERENCE_PATH, renderServeReference(SERVE_FLAGS));
