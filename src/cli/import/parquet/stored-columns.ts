/** Reads the columns that a Parquet file stores, so that they can be compared with those of its table. */
import { parquetSchema, type SchemaTree } from "hyparquet";
import { messageOf } from "../../../lib/errors.ts";
import { openDecompressed } from "../input/decompress.ts";
import { InvalidFile } from "../input/invalid-file.ts";
import { isListWrapper } from "./field-json.ts";
import { readMetadata } from "./parquet-reader.ts";

export interface StoredColumn {
  readonly name: string;
  /** Null if the file has no field ids. */
  readonly id: number | null;
  readonly isDate: boolean;
  /** The fields of a struct, the `element` of a list, or the `key` and the `value` of a map. */
  readonly children: readonly StoredColumn[];
}

/** Throws `InvalidFile`. */
export async function readStoredColumns(path: string): Promise<StoredColumn[]> {
  try {
    using file = await openDecompressed(path);
    return parquetSchema(readMetadata(file)).children.map((node) => columnOf(node));
  } catch (error) {
    throw new InvalidFile(`cannot read the columns of ${path} (${messageOf(error)})`, { cause: error });
  }
}

function columnOf(node: SchemaTree, name: string = node.element.name): StoredColumn {
  return { name, id: node.element.field_id ?? null, isDate: annotationOf(node) === "DATE", children: childrenOf(node) };
}

function childrenOf(node: SchemaTree): StoredColumn[] {
  const [repeated] = node.children;
  const annotation = annotationOf(node);
  if (repeated !== undefined && annotation === "LIST") {
    return (isListWrapper(node, repeated) ? repeated.children : [repeated]).map((element) => columnOf(element, "element"));
  }
  if (repeated !== undefined && annotation?.startsWith("MAP")) {
    return repeated.children.map((part, at) => columnOf(part, at === 0 ? "key" : "value"));
  }
  return node.children.map((field) => columnOf(field));
}

function annotationOf({ element }: SchemaTree): string | undefined {
  return element.logical_type?.type ?? element.converted_type;
}
