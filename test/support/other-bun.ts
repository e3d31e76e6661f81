/** Installs versions of Bun other than the project's. */
import { join } from "node:path";
import { installOnce, runTool } from "../e2e/interop/clients/install.ts";

/** The oldest Bun on which `picomq/client` and `picomq/testing` run, as docs/guides/client.md states. */
export const OLDEST_BUN_VERSION = "1.4.5";

/** Returns the path of the executable. */
export async function installBun(version: string): Promise<string> {
  if (version === Bun.version) return process.execPath;
  const name = `bun@${version}`;
  const home = await installOnce(name, async (staging) => {
    await runTool(["npm", "install", "--prefix", staging, "--ignore-scripts", "--no-audit", "--no-fund", name]);
    // The package's install script puts this platform's executable in place.
    await Bun.$`node install.js`.cwd(join(staging, "node_modules/bun"));
  });
  return join(home, "node_modules/bun/bin/bun.exe");
}
