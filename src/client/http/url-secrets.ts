/** Credentials in URLs: a signed token, and the signature of an object store's presigned URL. */
import { isError } from "../core/arguments/input.ts";

const SECRET_PARAMETER = /([?&](?:access_token|X-Amz-(?:Signature|Credential|Security-Token))=)[^&#\s"']+/gi;

export function hideUrlSecrets(text: string): string {
  return text.replace(SECRET_PARAMETER, "$1***");
}

/** Runtimes quote the URL in the error of a failed request, and Bun also keeps it in `path`. Returns a copy without its secrets. */
export function withoutUrlSecrets(error: unknown, url: string): unknown {
  if (!isError(error) || hideUrlSecrets(url) === url) return error;
  const copy = new Error(hideUrlSecrets(error.message), error.cause === undefined ? {} : { cause: withoutUrlSecrets(error.cause, url) });
  return Object.assign(copy, "code" in error ? { code: error.code } : {});
}

/** The other parameters keep their spelling. */
export function removeAccessToken(url: URL): void {
  if (!url.searchParams.has("access_token")) return;
  const parameters = url.search.slice(1).split("&");
  url.search = parameters.filter((parameter) => !parameter.startsWith("access_token=")).join("&");
}
