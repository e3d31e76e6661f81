/**
 * Packs `picomq` and `picomq-client`, and prints the paths of the tarballs.
 *
 *   npm run packages [-- DIRECTORY]     the default is dist
 *
 * `picomq-client` is the compiled `picomq/client` under a manifest of its own.
 */
import { spawnSync } from "node:child_process";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { PACKAGE_ROOT } from "../bin/bun-process.mjs";

const CLIENT_NAME = "picomq-client";
const destination = resolve(process.argv[2] ?? join(PACKAGE_ROOT, "dist"));
const manifest = JSON.parse(readFileSync(join(PACKAGE_ROOT, "package.json"), "utf8"));

function pack(name, directory) {
  // The destination is passed as a variable, because the shell that Windows needs would split a path with spaces.
  const { status, error } = spawnSync("npm", ["pack", "--loglevel=warn"], {
    cwd: directory,
    env: { ...process.env, npm_config_pack_destination: destination },
    stdio: ["ignore", "ignore", 2],
    shell: process.platform === "win32",
  });
  if (status !== 0) throw new Error(`npm pack failed for ${name}`, { cause: error });
  process.stdout.write(`${join(destination, `${name}-${manifest.version}.tgz`)}\n`);
}

function clientManifest() {
  const { require: commonJs, default: esModules } = manifest.exports["./client"];
  // The package has no sources, so Bun runs the compiled code too.
  const withoutSources = ({ bun: _, ...conditions }) => conditions;
  return {
    name: CLIENT_NAME,
    version: manifest.version,
    description: "The client of PicoMQ's event streams and job queues, without the server",
    license: manifest.license,
    type: "module",
    private: manifest.private,
    main: commonJs.default,
    module: esModules.default,
    types: commonJs.types,
    exports: {
      ".": { require: withoutSources(commonJs), default: withoutSources(esModules) },
      "./package.json": "./package.json",
    },
    files: ["dist"],
    sideEffects: false,
    engines: { node: manifest.engines.node },
  };
}

function stageClient(directory) {
  for (const build of ["client", "commonjs"]) {
    const filter = (path) => basename(path) !== "testing";
    cpSync(join(PACKAGE_ROOT, "dist", build), join(directory, "dist", build), { recursive: true, filter });
  }
  // The examples in the doc comments must import this package.
  for (const file of readdirSync(directory, { recursive: true }).filter((name) => name.endsWith(".d.ts"))) {
    writeFileSync(join(directory, file), readFileSync(join(directory, file), "utf8").replaceAll("picomq/client", CLIENT_NAME));
  }
  cpSync(join(PACKAGE_ROOT, "LICENSE"), join(directory, "LICENSE"));
  cpSync(join(PACKAGE_ROOT, "src", "client", "README.md"), join(directory, "README.md"));
  writeFileSync(join(directory, "package.json"), `${JSON.stringify(clientManifest(), null, 2)}\n`);
}

mkdirSync(destination, { recursive: true });
// This runs the `prepare` script, which compiles the client.
pack(manifest.name, PACKAGE_ROOT);
const staging = mkdtempSync(join(tmpdir(), `${CLIENT_NAME}-`));
try {
  stageClient(staging);
  pack(CLIENT_NAME, staging);
} finally {
  rmSync(staging, { recursive: true, force: true });
}
