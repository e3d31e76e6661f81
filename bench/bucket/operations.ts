/** Sorts the HTTP requests to a store by what they do. */

export const OPERATIONS = ["creates", "reads", "lists", "deletes"] as const;
export type Operation = (typeof OPERATIONS)[number];

/** Requests for an object's size or a bucket's settings count as reads. */
export function operationOf(method: string, { pathname, searchParams }: URL): Operation {
  if (method === "DELETE" || searchParams.has("delete")) return "deletes";
  if (method === "PUT" || method === "POST") return "creates";
  const isList = searchParams.has("list-type") || pathname.endsWith("/o") || searchParams.get("comp") === "list";
  return isList ? "lists" : "reads";
}
