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

/** Each project's copyright lines, as its licence file or its sources spell them. The list is empty if none was found. */
type CopyrightsByProject = Readonly<Record<string, readonly string[]>>;

const PROJECTS_BY_LICENCE: Readonly<Record<string, CopyrightsByProject>> = {
  MIT: {
    // The runtime, and the type declarations that it embeds.
    stb_image: ["Copyright (c) 2017 Sean Barrett"],
    uucode: ["Copyright (c) 2026 Jacob Sandlund"],
    "@types/node": ["Copyright (c) Microsoft Corporation."],
    "undici-types": ["Copyright (c) Matteo Collina and Undici contributors"],
    "jest-mock": ["Copyright (c) Meta Platforms, Inc. and affiliates.", "Copyright Contributors to the Jest project."],
    // The linter.
    ESLint: ["Copyright OpenJS Foundation and other contributors, <www.openjsf.org>"],
    "typescript-eslint": ["Copyright (c) 2019 typescript-eslint and other contributors"],
    "@eslint-community/regexpp": ["Copyright (c) 2018 Toru Nagashima"],
    "@eslint-community/eslint-utils": ["Copyright (c) 2018 Toru Nagashima"],
    "@eslint/eslintrc": ["Copyright OpenJS Foundation and other contributors, <www.openjsf.org>"],
    levn: ["Copyright (c) George Zahariev"],
    "natural-compare": ["Copyright (c) 2012-2022 Lauri Rooden <lauri@rooden.ee>"],
    "ts-api-utils": [],
    ajv: ["Copyright (c) 2015-2021 Evgeny Poberezkin"],
    optionator: ["Copyright (c) George Zahariev"],
    globals: ["Copyright (c) Sindre Sorhus <sindresorhus@gmail.com> (https://sindresorhus.com)"],
    "is-core-module": ["Copyright (c) 2014 Dave Justice"],
    ignore: ["Copyright (c) 2013 Kael Zhang <i@kael.me>, contributors"],
    "is-glob": ["Copyright (c) 2014-2017, Jon Schlinkert."],
    "is-extglob": ["Copyright (c) 2014-2016, Jon Schlinkert"],
    // The linter's rules.
    "eslint-plugin-react-hooks": ["Copyright (c) Meta Platforms, Inc. and affiliates."],
    "eslint-plugin-import": ["Copyright (c) 2015 Ben Mosher"],
    "eslint-plugin-n": ["Copyright (c) 2015 Toru Nagashima"],
    "eslint-plugin-es-x": ["Copyright (c) 2018 Toru Nagashima"],
    "eslint-plugin-react": ["Copyright (c) 2014 Yannick Croissant"],
    "eslint-plugin-prettier": ["Copyright © 2017 Andres Suarez and Teddy Katz"],
    "jsx-ast-utils": ["Copyright (c) 2016 Ethan Cohen"],
    "prettier-linter-helpers": ["Copyright © 2017 Andres Suarez and Teddy Katz"],
    Oxc: ["Copyright (c) 2024-present VoidZero Inc. & Contributors", "Copyright (c) 2023 Boshen"],
    tsgolint: [
      "Copyright (c) 2025 July-present VoidZero Inc. & Contributors",
      "Copyright (c) 2025 July typescript-eslint and other contributors",
    ],
    "eslint-plugin-unicorn": ["Copyright (c) Sindre Sorhus <sindresorhus@gmail.com> (https://sindresorhus.com)"],
    "eslint-plugin-react-perf": ["Copyright (c) 2016 Charles Vazac"],
    "eslint-plugin-jsx-a11y": ["Copyright (c) 2016 Ethan Cohen"],
    "@next/eslint-plugin-next": ["Copyright (c) 2024 Vercel, Inc."],
    "eslint-plugin-jest": ["Copyright (c) 2018 Jonathan Kim"],
    "@vitest/eslint-plugin": ["Copyright (c) 2022 - PRESENT Verité Mugabo  Makuza"],
    // The formatter.
    Prettier: ["Copyright © James Long and contributors"],
    Biome: [
      "Copyright (c) 2023 Biome Developers and Contributors.",
      "Copyright (c) 2020-2023 Rome Tools is Rome Tools, Inc. and its affiliates.",
    ],
    "jest-docblock": ["Copyright (c) Meta Platforms, Inc. and affiliates.", "Copyright Contributors to the Jest project."],
    "sort-package-json (the crate and the npm package)": [
      "Copyright (c) 2024-present VoidZero Inc. & Contributors",
      "Copyright (c) 2015 Keith Cirkel",
    ],
    "git-hooks-list": ["Copyright (c) fisker Cheung <lionkay@gmail.com> (https://www.fiskercheung.com/)"],
    "oxc-toml": ["Copyright (c) 2025 Boshen (oxc-toml - Formatter-only fork)", "Copyright (c) 2020 Ferenc Tamás (Original Taplo project)"],
    taplo: ["Copyright (c) 2020 Ferenc Tamás"],
    "@babel/generator": ["Copyright (c) 2014-present Sebastian McKenzie and other contributors"],
    "editorconfig-without-wasm": ["Copyright © 2012 EditorConfig Team"],
    "emoji-regex": ["Copyright Mathias Bynens <https://mathiasbynens.be/>"],
    "get-east-asian-width": ["Copyright (c) Sindre Sorhus <sindresorhus@gmail.com> (https://sindresorhus.com)"],
    "narrow-emojis": ["Copyright (c) fisker Cheung <lionkay@gmail.com> (https://www.fiskercheung.com/)"],
    "prettier-plugin-tailwindcss": ["Copyright (c) Tailwind Labs Inc."],
    "prettier-plugin-svelte": ["Copyright (c) 2019 [Contributors](https://github.com/sveltejs/prettier-plugin-svelte/graphs/contributors)"],
    // The formatter's parsers.
    postcss: ["Copyright 2013 Andrey Sitnik <andrey@sitnik.es>"],
    "postcss-scss": ["Copyright 2013 Andrey Sitnik <andrey@sitnik.ru>"],
    "postcss-less": [
      "Copyright (c) 2013 Andrey Sitnik <andrey@sitnik.ru>",
      "Copyright (c) 2016 Denys Kniazevych <webschik@gmail.com>",
      "Copyright (c) 2016 Pat Sissons <patricksissons@gmail.com>",
      "Copyright (c) 2017 Andrew Powell <andrew@shellscape.org>",
    ],
    "postcss-selector-parser": ["Copyright (c) Ben Briggs <beneb.info@gmail.com> (http://beneb.info)"],
    "postcss-media-query-parser": [],
    "postcss-values-parser": ["Copyright (c) Andrew Powell <andrew@shellscape.org>"],
    "angular-html-parser": ["Copyright (c) Ika <ikatyang@gmail.com> (https://github.com/ikatyang)"],
    "angular-estree-parser": ["Copyright (c) Ika <ikatyang@gmail.com> (https://github.com/ikatyang)"],
    "@angular/compiler": ["Copyright (c) 2010-2026 Google LLC. https://angular.dev/license"],
    "graphql-js": ["Copyright (c) GraphQL Contributors"],
    "@glimmer/syntax": ["Copyright (c) 2011 Yehuda Katz, Tom Dale and Ember.js contributors", "Copyright (c) 2015 Tilde, Inc."],
    "simple-html-tokenizer": ["Copyright (c) 2014 Yehuda Katz and contributors"],
    "yaml-unist-parser": ["Copyright (c) Ika <ikatyang@gmail.com> (https://github.com/ikatyang)"],
    micromark: ["Copyright (c) Titus Wormer <tituswormer@gmail.com>"],
    Svelte: ["Copyright (c) 2016-2025 [Svelte Contributors](https://github.com/sveltejs/svelte/graphs/contributors)"],
  },
  ISC: {
    "glob-parent": ["Copyright (c) 2015, 2019 Elan Shanker"],
    "eslint-plugin-promise": ["Copyright (c) 2020, Jamund Ferguson"],
    "@handlebars/parser": [],
    yaml: ["Copyright Eemeli Aro <eemeli@gmail.com>"],
  },
  "BSD-2-Clause": {
    espree: ["Copyright (c) Open JS Foundation"],
  },
  "BSD-3-Clause": {
    esquery: ["Copyright (c) 2013, Joel Feenstra"],
    V8: ["Copyright 2006-2011, the V8 project authors. All rights reserved."],
  },
  "Apache-2.0": {
    TypeScript: ["Copyright (c) Microsoft Corporation. All rights reserved."],
    "typescript-go": [],
    "@eslint/plugin-kit": [],
    "@eslint/config-array": [],
    "@eslint/config-helpers": [],
    "@eslint/compat": [],
    "diff-match-patch": ["Copyright 2018 The diff-match-patch Authors."],
    "fast-diff": ["Copyright 2014-2023 Jason Chen"],
    "aria-query": ["Copyright 2020 A11yance"],
    "@trivago/prettier-plugin-sort-imports": [],
    "@ianvs/prettier-plugin-sort-imports": [],
    "expect-type": ["Copyright 2024 Misha Kaletsky"],
    "libc++abi (with the LLVM exception)": [],
  },
};

export interface BunAddition {
  readonly licence: string;
  readonly projects: CopyrightsByProject;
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
