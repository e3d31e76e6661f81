/** The path under which both protocols serve the configuration of streams and topics. */

export const CONFIG_PATH = "/_streams";
export const CONFIG_METHODS = "GET, HEAD, PATCH, POST, OPTIONS";

export function isConfigPath(rawPath: string): boolean {
  return rawPath.startsWith(CONFIG_PATH) && rawPath.charCodeAt(CONFIG_PATH.length) === 0x2f;
}
