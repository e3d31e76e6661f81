import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TemporaryFolder } from "../support/temporary-folder.ts";

const ROOT = join(import.meta.dir, "../..");

/** Imports the block of a guide whose first line names this file. */
export function importBlock(folder: TemporaryFolder, guide: string, file: string) {
  const page = readFileSync(join(ROOT, "docs/guides", guide), "utf8");
  const block = page.split(/^```.*\n/m).find((text) => text.startsWith(`// ${file}\n`));
  if (block === undefined) throw new Error(`${guide} has no block for ${file}`);
  const code = block
    .replace('"picomq/client"', JSON.stringify(join(ROOT, "src/client/index.ts")))
    .replace('"zod"', JSON.stringify(Bun.resolveSync("zod", ROOT)));
  const path = join(folder.path, file);
  writeFileSync(path, code);
  return import(path);
}
