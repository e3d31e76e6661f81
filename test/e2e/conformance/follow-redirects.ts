/**
 * Loaded into the suite's process: its `fetch` sends a request again, whole, to where a 307 says, as clients of a cluster do. That
 * of Node 20 does it by itself for texts only; of a body of bytes nothing is left behind the first try.
 */
const HOPS_MAX = 5;
const fetchOnce = globalThis.fetch;

function bodyAgain(body: RequestInit["body"]): RequestInit["body"] {
  return body instanceof Uint8Array ? new Uint8Array(body) : body;
}

async function follow(input: string | URL | Request, init: RequestInit = {}): Promise<Response> {
  let target = input;
  for (let hop = 0; ; hop++) {
    const body = init.body === undefined ? {} : { body: bodyAgain(init.body) };
    const answer = await fetchOnce(target, { ...init, ...body, redirect: "manual" });
    const location = answer.headers.get("location");
    if (answer.status !== 307 || location === null || init.redirect === "manual" || hop === HOPS_MAX) return answer;
    target = location;
  }
}

globalThis.fetch = Object.assign(follow, fetchOnce);
