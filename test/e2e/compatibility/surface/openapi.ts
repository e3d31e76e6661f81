/** Routes with their parameters, statuses, headers and JSON fields, from `/openapi.json`. This covers responses that are hard to provoke. */
import { getJson } from "../checkout.ts";
import type { Surface } from "./facts.ts";

type Node = Readonly<Record<string, unknown>>;

const METHODS = ["get", "head", "put", "post", "patch", "delete"];

export async function openApiSurface(adminUrl: string): Promise<Surface> {
  const document = await getJson<Node>(`${adminUrl}/openapi.json`);

  const resolve = (value: unknown): Node => {
    const node = (typeof value === "object" && value !== null ? value : {}) as Node;
    if (typeof node.$ref !== "string") return node;
    const keys = node.$ref.split("/").slice(1);
    return resolve(keys.reduce<unknown>((parent, key) => resolve(parent)[key], document));
  };
  const entries = (value: unknown): [string, Node][] => Object.entries(resolve(value)).map(([key, child]) => [key, resolve(child)]);
  const items = (...lists: unknown[]): Node[] => lists.flatMap(entries).map(([, child]) => child);

  const fields = (schema: Node, path: string): string[] => [
    ...[schema.const, schema.enum].flat().flatMap((value) => (typeof value === "string" ? [`${path} = "${value}"`] : [])),
    ...items(schema.anyOf, schema.oneOf, schema.allOf).flatMap((variant) => fields(variant, path)),
    ...(schema.items === undefined ? [] : fields(resolve(schema.items), `${path}[]`)),
    ...entries(schema.properties).flatMap(([name, property]) => [`${path}.${name}`, ...fields(property, `${path}.${name}`)]),
  ];
  const bodyFields = (body: Node, label: string): string[] =>
    items(body.content).flatMap(({ schema }) => fields(resolve(schema), `${label} $`));

  const surface: Surface = {};
  for (const [path, route] of entries(document.paths)) {
    for (const [method, operation] of entries(route).filter(([key]) => METHODS.includes(key))) {
      // The name of a path parameter is not part of a request.
      surface[`${method.toUpperCase()} ${path.replace(/\{.*?\}|\*/g, "{}")}`] = [
        "exists",
        ...items(route.parameters, operation.parameters)
          .filter((parameter) => parameter.in !== "path")
          .map((parameter) => `${parameter.in} ${String(parameter.name).toLowerCase()}`),
        ...bodyFields(resolve(operation.requestBody), "request"),
        ...entries(operation.responses)
          .filter(([status]) => status.startsWith("2"))
          .flatMap(([status, response]) => [
            ...entries(response.headers).map(([name]) => `${status} header ${name.toLowerCase()}`),
            ...bodyFields(response, status),
          ]),
      ];
    }
  }
  return surface;
}
