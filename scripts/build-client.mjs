/**
 * Compiles `picomq/client` and `picomq/testing`. npm runs this as the `prepare` script, during an install from git, so it must
 * work with Node alone. `pack.mjs` runs it too.
 *
 *   node scripts/build-client.mjs [DIRECTORY]     the default is dist
 *
 * - DIRECTORY/client gets the ES modules, for bundlers, which can drop the modules that a program does not use.
 * - DIRECTORY/commonjs gets a bundle of the same code, for Node, which takes about a millisecond to load each module. Node imports that
 *   bundle too, through each entry's `node.mjs`. So the package needs no third copy, and a program has one class of each name.
 *
 * The type declarations are with the latter, because an ES module may import CommonJS but not the reverse. The test suite checks the
 * types; this script only writes the output.
 *
 * It does nothing if the output is up to date, because an install from git runs it twice.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, posix, relative, resolve, sep } from "node:path";
import { PACKAGE_ROOT } from "../bin/bun-process.mjs";
import { findBun } from "../bin/find-pico.mjs";
import { dropUnused } from "./drop-unused.mjs";

const ENTRIES = ["client", "testing"];
const SOURCES = join(PACKAGE_ROOT, "src");
const OUTPUT = resolve(process.argv[2] ?? join(PACKAGE_ROOT, "dist"));
const ES_MODULES = join(OUTPUT, "client");
const COMMONJS = join(OUTPUT, "commonjs");
/** Has the hash of the inputs from which the output was made. */
const STAMP = join(OUTPUT, "client.sha256");

/**
 * A private member makes a class incompatible with every other declaration of it. Without them, the client of `picomq/testing` can be
 * passed to code that imports `picomq-client`.
 */
const PRIVATE_MEMBER = /^ +(#private|private (static )?(readonly )?\w+\??);\r?\n/gm;

/** `src/client/core/errors/stack-frames.ts` recognizes the client's frames by this name. */
const BUNDLE = "client/picomq-bundle.js";

async function loadCompiler() {
  if (!existsSync(join(PACKAGE_ROOT, "node_modules", "typescript")) || findBun() === undefined) {
    // The compiler comes with the server's packages, because Elysia has it as a peer dependency. Bun is the bundler.
    const bootstrap = [join(PACKAGE_ROOT, "scripts", "bootstrap.mjs"), "--server-only"];
    // Output goes to stderr, because `npm pack` prints its result on stdout.
    const { status } = spawnSync(process.execPath, bootstrap, { stdio: ["ignore", 2, 2] });
    if (status !== 0) process.exit(status ?? 1);
  }
  return (await import("typescript")).default;
}

/** package.json counts because it pins the versions of the compiler and of Bun. */
function hashInputs() {
  const sources = readdirSync(SOURCES, { recursive: true }).filter((name) => /\.(ts|json)$/.test(name));
  const scripts = ["scripts/build-client.mjs", "scripts/drop-unused.mjs"];
  const paths = ["package.json", "tsconfig.json", ...scripts, ...sources.sort().map((name) => join("src", name))];
  const hash = createHash("sha256");
  for (const path of paths) hash.update(`${path}\0`).update(readFileSync(join(PACKAGE_ROOT, path)));
  return hash.digest("hex");
}

const inputHash = hashInputs();
if ([ES_MODULES, COMMONJS, STAMP].every(existsSync) && readFileSync(STAMP, "utf8") === inputHash) process.exit(0);

const ts = await loadCompiler();

/** Returns the text of the compiler's output, by path with forward slashes. */
function compile() {
  const { config } = ts.readConfigFile(join(SOURCES, "client", "tsconfig.json"), ts.sys.readFile);
  const { options } = ts.parseJsonConfigFileContent(config, ts.sys, join(SOURCES, "client"));
  const roots = ENTRIES.map((entry) => join(SOURCES, entry, "index.ts"));
  const program = ts.createProgram(roots, { ...options, noCheck: true, outDir: OUTPUT });
  const files = new Map();
  const { diagnostics } = program.emit(undefined, (path, text) => files.set(relative(OUTPUT, path).replaceAll(sep, "/"), text));
  const errors = [...program.getSyntacticDiagnostics(), ...diagnostics];
  if (errors.length > 0) throw new Error(ts.formatDiagnostics(errors, ts.createCompilerHost(options)));
  return files;
}

/** Returns the part of the files with this extension that the entries need. */
function selectUsed(files, extension) {
  const entries = ENTRIES.map((entry) => `${entry}/index${extension}`);
  return dropUnused(ts, files, entries);
}

function convert(code, options) {
  const compilerOptions = { target: ts.ScriptTarget.ES2022, ...options };
  return indentWithTabs(ts.transpileModule(code, { compilerOptions }).outputText);
}

/** The compiler indents by four spaces, which makes the package about 10 % larger. The spaces within a template literal are data. */
function indentWithTabs(code) {
  const templates = [];
  const collectTemplates = (node) => {
    if (ts.isTemplateLiteral(node) || ts.isTemplateLiteralTypeNode(node)) templates.push(node);
    else ts.forEachChild(node, collectTemplates);
  };
  const file = ts.createSourceFile("output.ts", code, ts.ScriptTarget.ES2022);
  collectTemplates(file);
  const isInTemplate = (position) => templates.some((node) => node.getStart(file) < position && position < node.end);
  return code.replace(/^(?: {4})+/gm, (indent, position) => (isInTemplate(position) ? indent : "\t".repeat(indent.length / 4)));
}

function write(path, text) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
}

/** `picomq-client` leaves out the modules of `testing`, and a program must see only the public exports of the bundle. */
function isBundled(path) {
  return path !== "client/index.js" && !path.startsWith("testing/");
}

/** The compiler's CommonJS lets test runners replace an export, which a bundler's does not. */
function writeCommonJs(path, code, options) {
  const withoutImportMeta = code.replaceAll("import.meta.url", 'require("node:url").pathToFileURL(__filename).href');
  write(join(COMMONJS, path), convert(withoutImportMeta, { module: ts.ModuleKind.CommonJS, ...options }));
}

/** Writes a module that stays outside the bundle. Returns a statement for each name that the bundle must export for it. */
function writeUnbundled(path, code) {
  const directory = posix.dirname(path);
  const bundleExports = [];
  let redirected = code;
  for (const { moduleSpecifier, importClause, exportClause } of ts.createSourceFile(path, code, ts.ScriptTarget.ES2022).statements) {
    if (!moduleSpecifier?.text.startsWith(".")) continue;
    const target = posix.join(directory, moduleSpecifier.text);
    if (!isBundled(target)) continue;
    for (const { propertyName, name } of (exportClause ?? importClause.namedBindings).elements) {
      bundleExports.push(`export { ${(propertyName ?? name).text} } from "./${target}";`);
    }
    redirected = redirected.replace(`"${moduleSpecifier.text}"`, `"./${posix.relative(directory, BUNDLE)}"`);
  }
  writeCommonJs(path, redirected, { removeComments: true });
  return bundleExports;
}

/** Bundles the ES modules that have been written. Nothing is minified, and a comment says where each module begins. */
function writeBundle(bundleExports) {
  const input = "bundle-input.js";
  write(join(ES_MODULES, input), [...new Set(bundleExports)].join("\n"));
  const options = { cwd: ES_MODULES, encoding: "utf8", maxBuffer: Number.POSITIVE_INFINITY };
  writeCommonJs(BUNDLE, execFileSync(findBun(), ["build", input, "--target=node"], options));
  rmSync(join(ES_MODULES, input));
}

/** Node scans a CommonJS module for its exports before it imports it. The small `holder.js` keeps it from scanning the bundle. */
function writeNodeEntry(entry, code) {
  const { statements } = ts.createSourceFile("index.js", code, ts.ScriptTarget.ES2022);
  const names = statements.flatMap((statement) => {
    if (ts.isExportDeclaration(statement)) return statement.exportClause.elements.map(({ name }) => name.text);
    return statement.modifiers?.some(({ kind }) => kind === ts.SyntaxKind.ExportKeyword) ? [statement.name.text] : [];
  });
  write(join(COMMONJS, entry, "holder.js"), 'exports.entry = require("./index.js");\n');
  write(join(COMMONJS, entry, "node.mjs"), `import { entry } from "./holder.js";\nexport const { ${names.join(", ")} } = entry;\n`);
}

const files = compile();
// Otherwise the output of sources that no longer exist would be packed.
for (const path of [STAMP, ES_MODULES, COMMONJS]) rmSync(path, { recursive: true, force: true });

const bundleExports = [];
for (const [path, code] of selectUsed(files, ".js")) {
  // Editors show the comments of the declarations, so the code needs none.
  write(join(ES_MODULES, path), convert(code, { module: ts.ModuleKind.ES2022, removeComments: true }));
  if (!isBundled(path)) bundleExports.push(...writeUnbundled(path, code));
}
writeBundle(bundleExports);
for (const entry of ENTRIES) writeNodeEntry(entry, files.get(`${entry}/index.js`));
for (const [path, types] of selectUsed(files, ".d.ts")) write(join(COMMONJS, path), indentWithTabs(types.replaceAll(PRIVATE_MEMBER, "")));
for (const entry of ENTRIES) write(join(ES_MODULES, entry, "index.d.ts"), `export * from "../../commonjs/${entry}/index.js";\n`);
write(join(COMMONJS, "package.json"), '{ "type": "commonjs", "sideEffects": false }\n');
write(STAMP, inputHash);
