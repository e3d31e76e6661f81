/**
 * The modules at which the server's threads start, and where each form of the server keeps them. It runs from its sources, as the
 * executable of `compile.sh`, or as the bundle in the npm tarball. Both builds keep the paths of these modules below `src/`.
 */

/** `scripts/release/bundle-server.ts` defines it. */
declare const PICO_BUNDLED: boolean;

export const IS_BUNDLED: boolean = typeof PICO_BUNDLED === "boolean";

const WORKERS = {
  sqlite: "io/sql/sqlite/worker",
  fileBuilder: "services/export/formats/worker",
} as const;

/** What a build must be given. The first is the program. */
export const ENTRY_POINTS: readonly string[] = ["cli/main", ...Object.values(WORKERS)].map((path) => `src/${path}.ts`);

/** Returns the URL of a path in the bundle, whose program is `cli/main.js`. */
export function bundleUrl(path: string): URL {
  return new URL(`../${path}`, Bun.pathToFileURL(Bun.main));
}

export function workerUrl(name: keyof typeof WORKERS): URL {
  const path = WORKERS[name];
  if (IS_BUNDLED) return bundleUrl(`${path}.js`);
  // An executable has its program at the root. It cannot use `import.meta.url`, because bytecode records the build machine's path.
  const isCompiled = /[/\\](\$bunfs|~BUN)[/\\]/.test(Bun.main);
  return isCompiled ? new URL(`./${path}.ts`, Bun.pathToFileURL(Bun.main)) : new URL(`../${path}.ts`, import.meta.url);
}
