/** The path under which both protocols serve the layout of topics. */

export const LAYOUT_PATH = "/_sys/topics";
export const LAYOUT_METHODS = "GET, HEAD, POST, OPTIONS";

export function isLayoutPath(rawPath: string): boolean {
  return rawPath.startsWith(`${LAYOUT_PATH}/`);
}
