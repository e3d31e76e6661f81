/**
 * The docs teach one way to install, and no command of theirs can fetch a package of ours by name. Those names are not ours on the
 * npm registry, where `pico` is an unrelated package.
 */
import { afterAll, beforeEach, describe, expect, setDefaultTimeout, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { version } from "../../package.json";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

setDefaultTimeout(180_000);

const root = join(import.meta.dir, "../..");
const PAGE_PATTERNS = ["*.md", "*/README.md", "docs/**/*.md", "examples/*/README.md", "clients/python/README.md", "src/client/README.md"];
const pages = PAGE_PATTERNS.flatMap((pattern) => [...new Bun.Glob(pattern).scanSync(root)]);
const read = (page: string): string => readFileSync(join(root, page), "utf8");

const RUNNER = "npx|bunx|pnpx|(?:npm|bun) (?:exec|x)|(?:pnpm|yarn) dlx";
const INSTALLER = "(?:npm|bun|pnpm|yarn) (?:install|i|add)";
/** Even `npx --no` counts: it asks the registry, and runs a package that an earlier `npx` has fetched. */
const FETCH_BY_NAME = new RegExp(String.raw`\b(?:${RUNNER}|${INSTALLER})(?: +-\S*)* +pico(?:mq(?:-client)?)?(?![\w/-])`, "g");
/** A command that starts `pico` by a path, or installs one of the tarballs. */
const LOCAL_COMMAND = /[\w./]*node_modules\/\.bin\/pico \w+|npm install [^\n`]*\.tgz/g;

function findInPages(pattern: RegExp): { page: string; command: string }[] {
  return pages.flatMap((page) => [...read(page).matchAll(pattern)].map(([command]) => ({ page, command })));
}

test.each(["README.md", "docs/start/quickstart.md", "docs/start/install.md"])(
  "%s installs the tarball of this version, and names the client alone",
  (page) => {
    expect(read(page)).toContain(` run packages -- "$PWD/vendor"\nnpm install ./vendor/picomq-${version}.tgz\n`);
    expect(read(page)).toContain("#the-client-alone)");
  },
);

test("no page runs or installs one of our packages by its name", () => {
  expect(pages).toContain("examples/README.md");
  expect(findInPages(FETCH_BY_NAME)).toEqual([]);
});

test.each(["npx pico serve", "npx --no -- pico", "bunx pico", "npm exec pico", "npm install -D picomq", "bun add picomq-client"])(
  "that check detects %s",
  (command) => {
    expect(`Run \`${command}\`.`.match(FETCH_BY_NAME)).toHaveLength(1);
  },
);

describe("in the wrong directory", () => {
  let requestedPaths: string[] = [];
  /** It has no packages, so nothing is ever fetched or run. */
  const registry = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    fetch(request) {
      requestedPaths.push(new URL(request.url).pathname);
      return Response.json({ error: "Not found" }, { status: 404 });
    },
  });

  beforeEach(() => {
    requestedPaths = [];
  });

  afterAll(() => registry.stop(true));

  /** Returns the command's exit code. The cache and the global packages are empty too. */
  async function runInEmptyDirectory(command: string): Promise<number> {
    await using folder = await makeTemporaryFolder();
    const env = {
      PATH: process.env.PATH ?? "",
      HOME: folder.path,
      npm_config_prefix: folder.path,
      npm_config_registry: registry.url.href,
      npm_config_update_notifier: "false",
      BUN_CONFIG_REGISTRY: registry.url.href,
    };
    // Otherwise npm would look for a project in the parent directories.
    await Bun.write(join(folder.path, "package.json"), "{}");
    return await Bun.spawn(["sh", "-c", command], { cwd: folder.path, env, stdio: ["ignore", "ignore", "ignore"] }).exited;
  }

  test("the documented commands fail without a request to the registry", async () => {
    const commands = new Set(findInPages(LOCAL_COMMAND).map(({ command }) => command));
    expect(commands).toContain("./node_modules/.bin/pico serve");
    for (const command of commands) {
      const hasFailed = (await runInEmptyDirectory(command)) !== 0;
      expect({ command, hasFailed, requestedPaths }).toEqual({ command, hasFailed: true, requestedPaths: [] });
    }
  });

  test("npx, in contrast, asks the registry for a package named pico", async () => {
    await runInEmptyDirectory("npx --no -- pico serve");
    expect(requestedPaths).toContain("/pico");
  });
});
