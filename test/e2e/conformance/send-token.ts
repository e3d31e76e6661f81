/** Loaded into the suite's process to make `fetch` send the bearer token, unless the request has its own, such as a callback token. */
const fetchWithoutToken = globalThis.fetch;

export function fetchWithToken(input: string | URL | Request, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers ?? (input instanceof Request ? input.headers : undefined));
  if (!headers.has("authorization")) headers.set("authorization", process.env.CONFORMANCE_AUTHORIZATION ?? "");
  return fetchWithoutToken(input, { ...init, headers });
}

globalThis.fetch = Object.assign(fetchWithToken, fetchWithoutToken);
