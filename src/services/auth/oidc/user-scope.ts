/** The rules of the stored tokens that give a provider's users their rights, in whose scopes `{sub}` stands for the user. */
import { type Matcher, textOf, withText } from "../../../domain/auth/matcher.ts";
import { ROLE_ID_PREFIX, USERS_TOKEN_ID, usersOfToken } from "../../../domain/auth/oidc-settings.ts";
import type { Scope } from "../../../domain/auth/scope.ts";
import { STREAM_NAME_BYTES_MAX } from "../../../domain/limits.ts";
import { PicoError } from "../../../lib/errors.ts";

const PLACEHOLDER = "{sub}";

/** Returns the ids of the tokens that may apply to a user with these roles. The first that exists does. */
export function tokenIdsOf(roles: readonly string[]): string[] {
  return [...roles.map((role) => ROLE_ID_PREFIX + role).sort(), USERS_TOKEN_ID];
}

/** Says why the scope cannot hold this subject. Returns null if it can, as any scope without the placeholder does. */
export function findSubjectProblem({ streams, consumerGroups = [], tokens }: Scope, subject: string): string | null {
  const texts = [...streams, ...consumerGroups, ...tokens].map(textOf).filter((text) => text.includes(PLACEHOLDER));
  if (texts.length === 0) return null;
  const problem = `has ${PLACEHOLDER} as one segment of a name`;
  if (subject.includes("/")) return `${problem}, and the subject has a slash`;
  if (subject === "." || subject === "..") return `${problem}, and the subject is not a valid segment`;
  // Such a user could issue a token that gives every user's streams away.
  if (subject.includes(PLACEHOLDER)) return `${problem}, and the subject contains ${PLACEHOLDER} itself`;
  const isTooLong = texts.some((text) => Buffer.byteLength(fillText(text, subject)) > STREAM_NAME_BYTES_MAX);
  return isTooLong ? `${problem}, which would then have more than ${STREAM_NAME_BYTES_MAX} bytes` : null;
}

/** Throws `bad_request` if a token that is being issued is meant for users, and is not safe for them. */
export function checkUserScope(id: string, scope: Scope): void {
  const problem = usersOfToken(id) === null ? null : findScopeProblem(id, scope);
  if (problem !== null) throw new PicoError("bad_request", `scope of token ${JSON.stringify(id)} ${problem}`, { what: "scope" });
}

/** Says why users must not get this scope, with a remedy. Returns null if they may. */
export function findScopeProblem(id: string, { streams, consumerGroups = [], tokens, audiences }: Scope): string | null {
  if (id === USERS_TOKEN_ID && audiences.includes("admin")) {
    return `has the audience admin, but applies to anyone who can sign up; give that audience only to a role, as in ${ROLE_ID_PREFIX}ops`;
  }
  const unsafe =
    [...streams, ...consumerGroups].find((matcher) => !hasWholeSegments(matcher, "startsWith" in matcher)) ??
    tokens.find((matcher) => !hasWholeSegments(matcher, "prefix" in matcher));
  if (unsafe === undefined) return null;
  return `has ${JSON.stringify(unsafe)}, by which one user could match another; make ${PLACEHOLDER} a whole segment, with a slash after it`;
}

export function fillScope(scope: Scope, subject: string, userExpiresAtMs: number): Scope {
  const fill = <Kind extends Matcher>(matcher: Kind): Kind => withText(matcher, fillText(textOf(matcher), subject));
  const expiresAtMs = Math.min(userExpiresAtMs, scope.expiresAtMs ?? userExpiresAtMs);
  const consumerGroups = scope.consumerGroups?.map(fill);
  return {
    ...scope,
    streams: scope.streams.map(fill),
    tokens: scope.tokens.map(fill),
    expiresAtMs,
    ...(consumerGroups && { consumerGroups }),
  };
}

function fillText(text: string, subject: string): string {
  // A function, because `$` has a meaning in a replacement string.
  return text.replaceAll(PLACEHOLDER, () => subject);
}

/** The last segment of plain text is open: with the text `/users/{sub}`, user `1` would match `/users/12`. */
function hasWholeSegments(matcher: Matcher, isPlainText: boolean): boolean {
  const segments = textOf(matcher).split("/");
  if (isPlainText && segments.at(-1) === PLACEHOLDER) return false;
  return segments.every((segment) => segment === PLACEHOLDER || !segment.includes(PLACEHOLDER));
}
