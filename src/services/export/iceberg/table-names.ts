/**
 * The names of streams in the catalog. No two streams have the same one.
 *
 * | stream | table |
 * | --- | --- |
 * | `/shop/clicks` | `shop.clicks` |
 * | `/clicks` | `default.clicks` |
 * | `/default/clicks` | `default.default.clicks`, so no stream has any other namespace below `default` |
 * | `/shop//clicks`, which has an empty part | `default.escaped.~2fshop~2f~2fclicks` |
 *
 * For a token with an automatic prefix, a name is relative to that prefix. An escaped name is always absolute.
 */
import { utf8Encoder } from "../../../lib/bytes.ts";

export const DEFAULT_NAMESPACE = "default";
const ESCAPED_NAMESPACE: readonly string[] = [DEFAULT_NAMESPACE, "escaped"];
/** Upper case is escaped, because some engines ignore case. */
const ESCAPED = /[^a-z0-9_-]/gu;

export interface TableName {
  readonly namespace: readonly string[];
  readonly name: string;
}

/** `prefix` is the token's automatic one. */
export function tableNameOf(streamName: string, prefix: string | null = null): TableName {
  const root = rootOf(prefix);
  const plain = streamName.startsWith(`${root}/`) ? plainNameOf(streamName.slice(root.length)) : null;
  return plain ?? { namespace: ESCAPED_NAMESPACE, name: escapeName(streamName) };
}

/**
 * Returns the streams that a name can stand for, of which the first that exists is meant. As in other requests, a name that begins with the
 * prefix can be absolute, but it never hides the table that is listed under it.
 */
export function streamNamesOf(table: TableName, prefix: string | null = null): string[] {
  if (Bun.deepEquals(table.namespace, ESCAPED_NAMESPACE)) {
    const streamName = unescapeName(table.name);
    return streamName?.startsWith("/") ? [streamName] : [];
  }
  const path = `/${[...table.namespace.slice(table.namespace[0] === DEFAULT_NAMESPACE ? 1 : 0), table.name].join("/")}`;
  if (!Bun.deepEquals(plainNameOf(path), table)) return [];
  const root = rootOf(prefix);
  return root !== "" && path.startsWith(prefix ?? "") ? [root + path, path] : [root + path];
}

/** Returns what precedes the slash with which a relative name starts. */
function rootOf(prefix: string | null): string {
  return prefix?.replace(/\/$/, "") ?? "";
}

/** Returns null if a part of the path is empty. */
function plainNameOf(path: string): TableName | null {
  const namespace = path.slice(1).split("/");
  const name = namespace.pop();
  if (!name || namespace.includes("")) return null;
  return { namespace: (namespace[0] ?? DEFAULT_NAMESPACE) === DEFAULT_NAMESPACE ? [DEFAULT_NAMESPACE, ...namespace] : namespace, name };
}

function escapeName(streamName: string): string {
  return streamName.replace(ESCAPED, (character) => utf8Encoder.encode(character).toHex().replace(/../g, "~$&"));
}

/** Returns null unless `escapeName` gives exactly this text. */
function unescapeName(escaped: string): string | null {
  const streamName = escaped.replace(/(?:~[0-9a-f]{2})+/g, (run) => Buffer.from(run.replaceAll("~", ""), "hex").toString());
  return escapeName(streamName) === escaped ? streamName : null;
}
