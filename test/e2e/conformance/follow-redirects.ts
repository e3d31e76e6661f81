/**
 * Loaded into the suite's process to make `fetch` resend the whole request after a 307, as clients of a cluster do. Node 20 does
 * this itself only for text bodies: the first attempt consumes a binary body.
 */
const HOPS_MAX = 5;
const fetchOnce = globalThis.fetch;

function copyOfBody(body: RequestInit["body"]): RequestInit["body"] {
  return body instanceof Uint8Array ? new Uint8Array(body) : body;
}

async function follow(input: string | URL | Request, init: RequestInit = {}): Promise<Response> {
  let target = input;
  for (let hop = 0; ; hop++) {
    const body = init.body === undefined ? {} : { body: copyOfBody(init.body) };
    const response = await fetchOnce(target, { ...init, ...body, redirect: "manual" });
    const location = response.headers.get("location");
    if (response.status !== 307 || location === null || init.redirect === "manual" || hop === HOPS_MAX) return response;
    target = location;
  }
}

globalThis.fetch = Object.assign(follow, fetchOnce);
