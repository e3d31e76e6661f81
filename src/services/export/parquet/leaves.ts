/** Finds the columns of a schema that have chunks in a file. */
import type { SchemaElement } from "hyparquet";

/** A column with values, as opposed to a list or a struct. */
export interface Leaf {
  readonly element: SchemaElement;
  /** The names from the top column down to this one. */
  readonly path: readonly string[];
  /** The definition level of a value: how many elements of the path are optional or repeated. */
  readonly definitionLevel: number;
  readonly isInList: boolean;
}

/** Returns them in the order of the file. */
export function leavesOf(schema: readonly SchemaElement[]): Leaf[] {
  const leaves: Leaf[] = [];
  const remaining = schema.values();
  const visitChildren = (parent: Omit<Leaf, "element">, count: number): void => {
    for (let visited = 0; visited < count; visited++) {
      const element = remaining.next().value;
      if (element === undefined) return;
      const place = {
        path: [...parent.path, element.name],
        definitionLevel: parent.definitionLevel + (element.repetition_type === "REQUIRED" ? 0 : 1),
        isInList: parent.isInList || element.repetition_type === "REPEATED",
      };
      if (element.num_children === undefined) leaves.push({ ...place, element });
      else visitChildren(place, element.num_children);
    }
  };
  visitChildren({ path: [], definitionLevel: 0, isInList: false }, remaining.next().value?.num_children ?? 0);
  return leaves;
}
