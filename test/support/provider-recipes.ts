/** Reads the recipes of docs/operate/sign-in-providers.md, so that tests use exactly what the page says. */
import { readShipped } from "../deploy/deploy-files.ts";

const SECTIONS = readShipped("docs/operate/sign-in-providers.md").split(/^## /m).slice(1);

export const RECIPE_NAMES: readonly string[] = SECTIONS.map((section) => section.slice(0, section.indexOf("\n")));

export function recipeBlock(provider: string, language: string): string {
  const section = SECTIONS[RECIPE_NAMES.indexOf(provider)] ?? "";
  const code = new RegExp(`^\`\`\`${language}\\n(.*?)^\`\`\`$`, "ms").exec(section)?.[1];
  if (code === undefined) throw new Error(`the recipe for ${provider} has no block of ${language}`);
  return code;
}

/** Returns the value of each flag, with another issuer. The other placeholders stay. */
export function recipeFlags(provider: string, issuer: string): Map<string, string> {
  const pairs = recipeBlock(provider, "text").matchAll(/(--[\w-]+) ("[^"]*"|\S+)/g);
  const flags = new Map(pairs.map(([, flag = "", value = ""]) => [flag, value.replaceAll('"', "")] as const));
  return flags.set("--oidc-issuer", issuer);
}
