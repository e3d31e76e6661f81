/** The path under which the Pico listener serves consumer groups. */

export const GROUPS_PATH = "/_groups";

/** The methods of each route, by its path after the group's name, with `*` for a member id. */
const METHODS: ReadonlyMap<string, string> = new Map([
  ["", "GET, HEAD, DELETE, OPTIONS"],
  ["offsets", "GET, HEAD, PUT, OPTIONS"],
  ["members", "POST, OPTIONS"],
  ["members/*", "GET, HEAD, DELETE, OPTIONS"],
  ["members/*/heartbeat", "POST, OPTIONS"],
]);

/** The parts are still percent-encoded, and empty if the path has none. `route` is null for the list. */
export function splitGroupsPath(rawPath: string): { readonly group: string; readonly memberId: string; readonly route: string | null } {
  const [group = "", ...rest] = rawPath.slice(GROUPS_PATH.length + 1).split("/");
  const route = group === "" && rest.length === 0 ? null : rest.map((segment, at) => (at === 1 ? "*" : segment)).join("/");
  return { group, memberId: rest[1] ?? "", route };
}

export function groupMethods(rawPath: string): string {
  const { route } = splitGroupsPath(rawPath);
  return (route === null ? undefined : METHODS.get(route)) ?? "GET, HEAD, OPTIONS";
}

export function isGroupsPath(rawPath: string): boolean {
  return rawPath.startsWith(GROUPS_PATH) && (rawPath.length === GROUPS_PATH.length || rawPath.charCodeAt(GROUPS_PATH.length) === 0x2f);
}
