/** The flags of `pico create` and `pico topic set` that give a topic's kind and size. */
import { PARTITIONS_MAX, TOPIC_SEGMENTS_MAX } from "../../domain/limits.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";

export type ShapeRequest = { readonly partitions: number } | { readonly segments: { readonly min: number; readonly max: number } };

export function shapeFlags(partitionsHelp: string, segmentsHelp: string): readonly FlagDefinition[] {
  return [
    { ...defineCallFlag("--partitions", "NUMBER", `${partitionsHelp}, up to ${PARTITIONS_MAX}`, null), short: "-p" },
    defineCallFlag("--segments", "MIN..MAX", `${segmentsHelp}, such as 1..64; up to ${TOPIC_SEGMENTS_MAX}`, null),
  ];
}

/** Returns null if neither flag is given. Throws `settings`. */
export function readShapeFlags(values: FlagValues): ShapeRequest | null {
  values.assertAtMostOne(["--partitions", "--segments"]);
  const partitions = values.number("--partitions", 1, PARTITIONS_MAX);
  if (partitions !== null) return { partitions };
  const given = values.text("--segments");
  if (given === null) return null;
  const [, minText, maxText = minText] = /^(\d+)(?:\.\.(\d+))?$/.exec(given.text) ?? [];
  const [min, max] = [Number(minText), Number(maxText)];
  if (min >= 1 && min <= max && max <= TOPIC_SEGMENTS_MAX) return { segments: { min, max } };
  const remedy = `use MIN..MAX with 1 <= MIN <= MAX <= ${TOPIC_SEGMENTS_MAX}, such as 1..64, or one number for a fixed count`;
  throw invalidFlagValue(given, `is not a range of segments; ${remedy}`);
}
