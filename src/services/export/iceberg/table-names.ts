/** The names of streams in the catalog: `/shop/clicks` is the table `clicks` in the namespace `shop`, and `/clicks` is in `default`. */

export const DEFAULT_NAMESPACE = "default";

export interface TableName {
  readonly namespace: readonly string[];
  readonly name: string;
}

/** `/default/clicks` is in `default.default`, so that no two streams have one name. Returns null if a part of the name is empty. */
export function tableNameOf(streamName: string): TableName | null {
  const namespace = streamName.slice(1).split("/");
  const name = namespace.pop();
  if (!name || namespace.includes("")) return null;
  return { namespace: (namespace[0] ?? DEFAULT_NAMESPACE) === DEFAULT_NAMESPACE ? [DEFAULT_NAMESPACE, ...namespace] : namespace, name };
}

/** The inverse of `tableNameOf`. Returns null if no stream can have this table. */
export function streamNameOf(table: TableName): string | null {
  const streamName = `/${[...table.namespace.slice(table.namespace[0] === DEFAULT_NAMESPACE ? 1 : 0), table.name].join("/")}`;
  return Bun.deepEquals(tableNameOf(streamName), table) ? streamName : null;
}
