/** The obstacles of a copy that are about single items and tables. `lost-records.ts` has those of the WAL and the database. */
import type { Obstacle } from "../../../consistency/obstacles.ts";

export function lostItem(message: string, remedy: string): Obstacle {
  return { kind: "lost_object", message, remedy, consequence: "the copy is made without it" };
}

export function lostTable(message: string): Obstacle {
  return { kind: "lost_table", message, remedy: "repair that", consequence: "the copy has no such table" };
}
