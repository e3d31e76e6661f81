/**
 * The examples in the docs and in the packages' doc comments use nothing that Node 20 lacks. The other tests run them under Bun, which
 * has it all, and the installed Node may be any version. So this one only reads them.
 */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Glob } from "bun";
import ts from "typescript";

const ROOT = join(import.meta.dir, "../..");
const SOURCES = ["*.md", "docs/**/*.md", "examples/*.md", "examples/*/*.md", "src/client/README.md", "src/{client,testing}/**/*.ts"];
const CODE_BLOCK = /^ *```(js|ts)\b.*\n([\s\S]*?)^ *```$/gm;
/** The common built-ins that came after Node 20. */
const NEWER_BUILT_INS =
  /\b(Array\.fromAsync|Promise\.(withResolvers|try)|(Object|Map)\.groupBy|Iterator\.from|RegExp\.escape|(Async)?DisposableStack|import\.meta\.main)\b/g;

interface Example {
  readonly path: string;
  readonly language: string;
  readonly code: string;
}

function examplesIn(path: string): Example[] {
  const text = readFileSync(join(ROOT, path), "utf8");
  const markdown = path.endsWith(".md") ? text : text.replace(/^ *\* ?/gm, "");
  return Array.from(markdown.matchAll(CODE_BLOCK), ([, language = "", code = ""]) => ({ path, language, code }));
}

/** Node 20 has the syntax of ES2023. Code that uses a later one is rewritten for that target, and so differs from the code for the latest. */
function problemsOf({ language, code }: Omit<Example, "path">): string[] {
  const compile = (target: ts.ScriptTarget) =>
    ts.transpileModule(code, {
      fileName: `example.${language}`,
      reportDiagnostics: true,
      compilerOptions: { target, module: ts.ModuleKind.ESNext },
    });
  const oldest = compile(ts.ScriptTarget.ES2023);
  // A block that begins with indentation is an excerpt, whose brackets need not match.
  const diagnostics = code.startsWith(" ") ? [] : (oldest.diagnostics ?? []);
  const problems = diagnostics.map(({ messageText }) => ts.flattenDiagnosticMessageText(messageText, " "));
  if (oldest.outputText !== compile(ts.ScriptTarget.ESNext).outputText) problems.push("syntax after ES2023");
  return [...problems, ...(code.match(NEWER_BUILT_INS) ?? [])];
}

test("no example uses syntax or built-ins that Node 20 lacks", () => {
  const examples = SOURCES.flatMap((pattern) => [...new Glob(pattern).scanSync(ROOT)]).flatMap(examplesIn);
  expect(examples).not.toBeEmpty();
  expect(examples.flatMap((example) => problemsOf(example).map((problem) => `${example.path}: ${problem}`))).toEqual([]);
}, 180_000);

test.each([
  ["ts", "await using pico = await startPico();"],
  ["js", "const count: number = 1;"],
  ["js", "await Array.fromAsync(stream.records());"],
])("the check rejects the %s example %s", (language, code) => {
  expect(problemsOf({ language, code })).toHaveLength(1);
});
