/** Builds a copy of `examples/ai-chat` with its own script. Its third-party packages are installed under `.cache/` on first use. */
import { cpSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { dependencies, devDependencies } from "../../../examples/ai-chat/package.json";
import { installNpmPackages, installOnce, runTool } from "../interop/clients/install.ts";

const ROOT = join(import.meta.dir, "../../..");

export async function buildExample(project: string): Promise<void> {
  for (const name of ["package.json", "tsconfig.json", "index.html", "src"]) {
    cpSync(join(ROOT, "examples/ai-chat", name), join(project, name), { recursive: true });
  }
  cpSync(join(import.meta.dir, "gated-pauses.ts"), join(project, "src/mock/pauses.ts"));
  const installed = join(await installPackages(), "node_modules");
  mkdirSync(join(project, "node_modules"));
  for (const name of readdirSync(installed)) symlinkSync(join(installed, name), join(project, "node_modules", name));
  await bundleClient(join(project, "node_modules/picomq-client"));
  await runTool(["npm", "--prefix", project, "run", "build"]);
}

function installPackages(): Promise<string> {
  const packages = Object.entries({ ...dependencies, ...devDependencies })
    .filter(([name]) => name !== "picomq-client")
    .map(([name, version]) => `${name}@${version}`);
  return installOnce(`ai-chat-${Bun.hash(packages.join()).toString(36)}`, (staging) => installNpmPackages(staging, packages));
}

/** This is far quicker than packing the client, which `test/e2e/package` covers. */
async function bundleClient(home: string): Promise<void> {
  const entry = join(ROOT, "src/client/index.ts");
  await runTool([process.execPath, "build", entry, "--target=node", `--outfile=${join(home, "index.js")}`]);
  writeFileSync(join(home, "package.json"), JSON.stringify({ type: "module", exports: "./index.js" }));
}
