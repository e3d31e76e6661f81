/**
 * Assembles a Parquet field of any nesting into JSON text, from the definition and repetition levels of its columns. The library's own
 * assembly needs a whole row group in memory, and rounds decimals and timestamps.
 */
import type { SchemaTree } from "hyparquet";
import { InvalidFile } from "../input/invalid-file.ts";
import type { ColumnCursor } from "./column-cursor.ts";
import { scalarFormat } from "./scalar-json.ts";

export interface FieldReader {
  /** One for each column below the field. */
  readonly cursors: readonly ColumnCursor[];
  /** Consumes the field's next value. */
  read(): string;
}

/** Opens the column at the end of `schemaPath`. It is called for each column in the order of the schema. */
export type OpenColumn = (schemaPath: SchemaTree[]) => ColumnCursor;

/** How the fields of a group form its value: as an object, as its only field, or as a member of a map. */
type GroupShape = "struct" | "wrapper" | "entry";

/** `parents` leads from the root to the field's parent. */
export function fieldReader(node: SchemaTree, parents: readonly SchemaTree[], open: OpenColumn, shape: GroupShape = "struct"): FieldReader {
  const path = [...parents, node];
  const { cursors, read } = valueReader(node, path, open, shape);
  const [first] = cursors;
  const { repetition_type: repetition } = node.element;
  // A column yields its own nulls.
  const isOptionalColumn = repetition === "OPTIONAL" && node.children.length === 0;
  if (repetition === "REQUIRED" || isOptionalColumn || first === undefined) return { cursors, read };
  const levels = path.slice(1).map(({ element }) => element.repetition_type);
  const definitionLevel = levels.filter((level) => level !== "REQUIRED").length;
  const repetitionLevel = levels.filter((level) => level === "REPEATED").length;
  const [opening, closing] = shape === "entry" ? "{}" : "[]";
  return {
    cursors,
    read() {
      if (first.definition() < definitionLevel) {
        // An absent field still has one entry in each of its columns.
        for (const cursor of cursors) cursor.take();
        return repetition === "REPEATED" ? `${opening}${closing}` : "null";
      }
      if (repetition !== "REPEATED") return read();
      let items = read();
      while (first.repetition() === repetitionLevel) items += `,${read()}`;
      return `${opening}${items}${closing}`;
    },
  };
}

/** Reads one value that is known to be present. */
function valueReader(node: SchemaTree, path: SchemaTree[], open: OpenColumn, shape: GroupShape): FieldReader {
  const { element, children } = node;
  const [child] = children;
  if (child === undefined) {
    const cursor = open(path);
    const format = scalarFormat(element);
    return { cursors: [cursor], read: () => cursor.takeFormatted(format) ?? "null" };
  }
  const annotation = element.logical_type?.type ?? element.converted_type;
  if (annotation === "VARIANT") {
    throw new InvalidFile(`column ${JSON.stringify(node.path.join("."))} has the type VARIANT, which is not supported; cast it to JSON`);
  }
  if (shape === "wrapper") return fieldReader(child, path, open);
  if (children.length === 1 && child.element.repetition_type === "REPEATED") {
    if (annotation === "LIST") return fieldReader(child, path, open, isListWrapper(node, child) ? "wrapper" : "struct");
    if (annotation?.startsWith("MAP") && child.children.length === 2) return fieldReader(child, path, open, "entry");
  }
  const fields = children.map((field) => ({ name: JSON.stringify(field.element.name), ...fieldReader(field, path, open) }));
  const cursors = fields.flatMap((field) => field.cursors);
  if (shape === "struct") return { cursors, read: () => `{${fields.map(({ name, read }) => `${name}:${read()}`).join(",")}}` };
  return {
    cursors,
    read() {
      const [key = "", value] = fields.map(({ read }) => read());
      return `${key.startsWith('"') ? key : JSON.stringify(key)}:${value}`;
    },
  };
}

/** In the legacy two-level form, the repeated group is itself the element (Parquet's LogicalTypes.md, "Backward-compatibility rules"). */
export function isListWrapper(list: SchemaTree, repeated: SchemaTree): boolean {
  const { name } = repeated.element;
  return repeated.children.length === 1 && name !== "array" && name !== `${list.element.name}_tuple`;
}
