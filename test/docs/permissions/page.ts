/** Reads the rows of the page on permissions. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { PERMISSIONS, type Permission } from "../../../src/domain/auth/scope.ts";

export interface Row {
  readonly action: string;
  /** A token needs one operation of each of these lists. */
  readonly needs: readonly (readonly Permission[])[];
  /** What it must cover, such as "the source". */
  readonly places: readonly string[];
}

export function readRows(): Row[] {
  const page = readFileSync(join(import.meta.dir, "../../../docs/reference/permissions.md"), "utf8");
  return page
    .split("\n\n")
    .filter((block) => block.startsWith("| action |"))
    .flatMap((table) => table.trimEnd().split("\n").slice(2))
    .map((line) => {
      const [, action = "", , operations = "", places = ""] = line.split("|").map((cell) => cell.trim());
      const needs = operations === "any" ? [] : itemsOf(operations).map((need) => need.split(" or ").map(parseOperation));
      return { action, needs, places: itemsOf(places) };
    });
}

function itemsOf(cell: string): string[] {
  return cell === "" ? [] : cell.split(", ");
}

function parseOperation(text: string): Permission {
  const operation = PERMISSIONS.find((each) => text === `\`${each}\``);
  if (operation === undefined) throw new Error(`${text} is not an operation`);
  return operation;
}
