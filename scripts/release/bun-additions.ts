/**
 * The software that Bun contains in addition to what `bun-types` lists, because that package is older than Bun. Most of it is ported
 * into Bun's type checker, linter and formatter. The names and licences follow Bun's LICENSE.md at commit 00a632f9.
 *
 * Delete this file and `licence-terms/` once `bun-types` has the version of Bun.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";

/** The version of `bun-types` whose list these complete. */
export const ADDITIONS_BASE_VERSION = "1.4.5";
/** The version of Bun that both lists together describe. */
export const ADDITIONS_BUN_VERSION = "1.5.0";

const PROJECTS_BY_LICENCE: Readonly<Record<string, readonly string[]>> = {
  MIT: [
    // The runtime, and the type declarations that it embeds.
    "stb_image",
    "uucode",
    "@types/node",
    "undici-types",
    "jest-mock",
    // The linter.
    "ESLint",
    "typescript-eslint",
    "@eslint-community/regexpp",
    "@eslint-community/eslint-utils",
    "@eslint/eslintrc",
    "levn",
    "natural-compare",
    "ts-api-utils",
    "ajv",
    "optionator",
    "globals",
    "is-core-module",
    "ignore",
    "is-glob",
    "is-extglob",
    // The linter's rules.
    "eslint-plugin-react-hooks",
    "eslint-plugin-import",
    "eslint-plugin-n",
    "eslint-plugin-es-x",
    "eslint-plugin-react",
    "eslint-plugin-prettier",
    "jsx-ast-utils",
    "prettier-linter-helpers",
    "Oxc",
    "tsgolint",
    "eslint-plugin-unicorn",
    "eslint-plugin-react-perf",
    "eslint-plugin-jsx-a11y",
    "@next/eslint-plugin-next",
    "eslint-plugin-jest",
    "@vitest/eslint-plugin",
    // The formatter.
    "Prettier",
    "Biome",
    "jest-docblock",
    "sort-package-json (the crate and the npm package)",
    "git-hooks-list",
    "oxc-toml",
    "taplo",
    "@babel/generator",
    "editorconfig-without-wasm",
    "emoji-regex",
    "get-east-asian-width",
    "narrow-emojis",
    "prettier-plugin-tailwindcss",
    "prettier-plugin-svelte",
    // The formatter's parsers.
    "postcss",
    "postcss-scss",
    "postcss-less",
    "postcss-selector-parser",
    "postcss-media-query-parser",
    "postcss-values-parser",
    "angular-html-parser",
    "angular-estree-parser",
    "@angular/compiler",
    "graphql-js",
    "@glimmer/syntax",
    "simple-html-tokenizer",
    "yaml-unist-parser",
    "micromark",
    "Svelte",
  ],
  ISC: ["glob-parent", "eslint-plugin-promise", "@handlebars/parser", "yaml"],
  "BSD-2-Clause": ["espree"],
  "BSD-3-Clause": ["esquery", "V8"],
  "Apache-2.0": [
    "TypeScript",
    "typescript-go",
    "@eslint/plugin-kit",
    "@eslint/config-array",
    "@eslint/config-helpers",
    "@eslint/compat",
    "diff-match-patch",
    "fast-diff",
    "aria-query",
    "@trivago/prettier-plugin-sort-imports",
    "@ianvs/prettier-plugin-sort-imports",
    "expect-type",
    "libc++abi (with the LLVM exception)",
  ],
};

export interface BunAddition {
  readonly licence: string;
  readonly projects: readonly string[];
  /** The licence's standard text, or where to find it. */
  readonly terms: string;
}

export function bunAdditions(): BunAddition[] {
  return Object.entries(PROJECTS_BY_LICENCE).map(([licence, projects]) => ({ licence, projects, terms: termsOf(licence) }));
}

function termsOf(licence: string): string {
  if (licence === "Apache-2.0") return "The text of their licence, the Apache License 2.0, is in the file LICENSE.";
  return readFileSync(join(import.meta.dir, "licence-terms", `${licence}.txt`), "utf8").trimEnd();
}
