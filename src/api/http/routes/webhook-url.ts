/** The form in which a webhook's URL is shown. Its user, password and query often hold the credentials of the webhook. */

const HIDDEN = "***";

/** A URL without those parts keeps its spelling. */
export function shownUrl(text: string): string {
  const { protocol, username, password, host, pathname, search } = new URL(text);
  const hasUser = username !== "" || password !== "";
  if (!hasUser && search === "") return text;
  return `${protocol}//${hasUser ? `${HIDDEN}@` : ""}${host}${pathname}${search === "" ? "" : `?${HIDDEN}`}`;
}

/** Whether the URL was copied from what `shownUrl` returns, and so lacks its credentials. */
export function hasHiddenPart({ username, searchParams }: URL): boolean {
  return username === HIDDEN || searchParams.has(HIDDEN);
}
