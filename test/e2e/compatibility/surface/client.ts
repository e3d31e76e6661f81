/** The exports of `picomq/client`, values and types, with their members as the TypeScript compiler sees them. */
import { join } from "node:path";
import ts from "typescript";
import { THIS_CHECKOUT } from "../checkout.ts";
import type { Surface } from "./facts.ts";

const COMPILER_OPTIONS: ts.CompilerOptions = {
  target: ts.ScriptTarget.ES2022,
  module: ts.ModuleKind.Preserve,
  lib: ["lib.es2024.d.ts", "lib.esnext.disposable.d.ts"],
  types: [],
  strict: true,
  allowImportingTsExtensions: true,
  noEmit: true,
};
const DEPTH_MAX = 4;

export async function clientSurface(checkout: string): Promise<Surface> {
  const entry = join(checkout, "src/client/index.ts");
  const program = ts.createProgram([entry], COMPILER_OPTIONS);
  const checker = program.getTypeChecker();
  const source = program.getSourceFile(entry);
  const module = source && checker.getSymbolAtLocation(source);
  if (module === undefined) throw new Error(`${entry} is not a module`);
  const exports = checker.getExportsOfModule(module).map((symbol) => ({
    name: symbol.name,
    target: symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol,
  }));
  // A release may have used a type that was exported only later. So this checkout also describes all but classes where they are used.
  const isDescribedOnce = (target: ts.Symbol): boolean => checkout !== THIS_CHECKOUT || (target.flags & ts.SymbolFlags.Class) !== 0;
  const describedOnce = new Set(exports.map(({ target }) => target).filter(isDescribedOnce));

  const isPublic = (member: ts.Symbol): boolean =>
    !member.name.startsWith("#") &&
    (member.declarations ?? []).some(
      (declaration) =>
        !program.isSourceFileDefaultLibrary(declaration.getSourceFile()) &&
        !(ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier),
    );

  /** Describes a type, including the types that it uses, unless their own entry is enough. */
  const describe = (type: ts.Type, path: string, depth: number): string[] => {
    if (type.isStringLiteral()) return [`${path} = "${type.value}"`];
    if (depth > DEPTH_MAX || (depth > 0 && describedOnce.has(type.aliasSymbol ?? type.symbol))) return [];
    if (type.isUnion()) return type.types.flatMap((variant) => describe(variant, path, depth));
    if (type.flags & (ts.TypeFlags.String | ts.TypeFlags.Number | ts.TypeFlags.BigInt | ts.TypeFlags.BooleanLike)) {
      return [`${path}: ${checker.typeToString(checker.getBaseTypeOfLiteralType(type))}`];
    }
    const isReference = type.flags & ts.TypeFlags.Object && (type as ts.ObjectType).objectFlags & ts.ObjectFlags.Reference;
    const typeArguments = isReference && !isPublic(type.symbol ?? module) ? checker.getTypeArguments(type as ts.TypeReference) : [];
    return [
      ...typeArguments.slice(0, 1).flatMap((argument) => describe(argument, `${path}<>`, depth + 1)),
      ...type
        .getCallSignatures()
        .flatMap((signature) => [
          ...signature.parameters.flatMap((parameter, index) =>
            describe(checker.getTypeOfSymbol(parameter), `${path}(${index})`, depth + 1),
          ),
          ...describe(signature.getReturnType(), `${path}()`, depth + 1),
        ]),
      ...type
        .getProperties()
        .filter(isPublic)
        .flatMap((member) => {
          // The compiler names a well-known symbol `__@asyncDispose@12`, where the number varies.
          const memberPath = `${path}.${member.name.replace(/^__(@\w+)@\d+$/, "$1")}`;
          const optional = member.flags & ts.SymbolFlags.Optional ? [`${memberPath} is optional`] : [];
          return [memberPath, ...optional, ...describe(checker.getTypeOfSymbol(member), memberPath, depth + 1)];
        }),
    ];
  };

  const values: Record<string, unknown> = await import(entry);
  return Object.fromEntries(
    exports.map(({ name, target }) => [
      name,
      [
        ...(name in values ? [`${typeof values[name]} at run time`] : []),
        ...(target.flags & ts.SymbolFlags.Type ? ["type", ...describe(checker.getDeclaredTypeOfSymbol(target), name, 0)] : []),
        ...(target.flags & ts.SymbolFlags.Value ? describe(checker.getTypeOfSymbol(target), `typeof ${name}`, 0) : []),
      ],
    ]),
  );
}
