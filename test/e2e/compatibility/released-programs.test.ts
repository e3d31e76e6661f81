/** The TypeScript programs in the floor release's manual and doc comments still compile with this client. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { THIS_CHECKOUT } from "./checkout.ts";
import { FLOOR_COMMIT, isReleaseThere } from "./release.ts";

setDefaultTimeout(300_000);

/** A program whose first line names a file is a module, which others import. */
const MODULE_NAME = /^\/\/ ([\w-]+\.ts)\n/;
/** The packages of other imports, such as database drivers, are not installed here. */
const KNOWN_IMPORT = /^(picomq\/(client|testing)|zod|node:.+|\.\/.+)$/;

function findPrograms(checkout: string): string[] {
  const files = ["docs/**/*.md", "src/client/**/*.ts"].flatMap((pattern) => [...new Bun.Glob(pattern).scanSync(checkout)]).sort();
  return files.flatMap((file) => {
    const text = readFileSync(join(checkout, file), "utf8");
    const markdown = file.endsWith(".ts") ? text.replace(/^ *\* ?/gm, "") : text;
    return [...markdown.matchAll(/^```ts\n([\s\S]*?)^```$/gm)].map(([, code = ""]) => code).filter(usesOnlyClient);
  });
}

function usesOnlyClient(code: string): boolean {
  const imports = [...code.matchAll(/ from "([^"]+)";$/gm)].map(([, name = ""]) => name);
  return imports.includes("picomq/client") && imports.every((name) => KNOWN_IMPORT.test(name));
}

/** Returns the compiler's errors for these files in `directory`, if they import this checkout's client. */
async function compile(directory: string, files: readonly string[]): Promise<string> {
  const paths = { "picomq/*": [join(THIS_CHECKOUT, "src/*/index.ts")], zod: [join(THIS_CHECKOUT, "node_modules/zod")] };
  const imports = { allowImportingTsExtensions: true, paths };
  const types = { types: ["bun"], typeRoots: [join(THIS_CHECKOUT, "node_modules/@types")], skipLibCheck: true };
  const compilerOptions = { strict: true, noEmit: true, target: "esnext", module: "preserve", ...imports, ...types };
  writeFileSync(join(directory, "tsconfig.json"), JSON.stringify({ compilerOptions, files }));
  const tsc = join(THIS_CHECKOUT, "node_modules/typescript-native/bin/tsc");
  const { stdout, stderr } = await Bun.$`${process.execPath} ${tsc} -p .`.cwd(directory).nothrow().quiet();
  return `${stdout}${stderr}`;
}

test.skipIf(!isReleaseThere())("the programs of the floor release compile", async () => {
  await using folder = await makeTemporaryFolder();
  await Bun.$`git -C ${THIS_CHECKOUT} archive ${FLOOR_COMMIT} docs src | tar -x -C ${folder.path}`;
  const files = findPrograms(folder.path).map((code, index) => {
    const file = MODULE_NAME.exec(code)?.[1] ?? `program-${index}.ts`;
    writeFileSync(join(folder.path, file), code);
    return file;
  });
  expect(files).not.toBeEmpty();
  expect(await compile(folder.path, files)).toBe("");
});
