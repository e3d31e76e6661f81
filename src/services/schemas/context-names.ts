/** The names of a registry's contexts, such as `.staging`. A subject outside the default context starts with its own: `:.staging:orders-value`. */

export const DEFAULT_CONTEXT = ".";
const QUALIFIER = /^:(\.[^:]*):/;

/** Registries accept `staging`, `.staging` and `:.staging:` alike. */
export function normalizeContext(given: string): string {
  const name = given.replace(/^:|:$/g, "");
  return name.startsWith(".") ? name : `.${name}`;
}

export function isQualified(subject: string): boolean {
  return QUALIFIER.test(subject);
}

export function contextOf(subject: string): string {
  return QUALIFIER.exec(subject)?.[1] ?? DEFAULT_CONTEXT;
}

export function withoutContext(subject: string): string {
  return subject.replace(QUALIFIER, "");
}

export function qualify(subject: string, context: string): string {
  return context === DEFAULT_CONTEXT ? subject : `:${context}:${subject}`;
}
