/** A group's unit is a plain stream, a partition or a segment, spelled as the URL that reads it. */

const SEGMENT_UNIT = /^(.+)\?(?:partition|segment)=(\d+)$/s;

/** A plain stream's name may itself end in `?partition=1`. `names` has those that are known to be whole streams or topics. */
export function parseUnit(unit, names) {
  const [, name = unit, segment = null] = (names.has(unit) ? null : SEGMENT_UNIT.exec(unit)) ?? [];
  return { name, segment };
}

export function subscribedNames({ members }) {
  return new Set(members.flatMap(({ subscription }) => subscription));
}

/** What users call these units. To Kafka's clients, a plain stream is a partition too. */
export function unitNoun({ kind, units }) {
  const nouns = new Set(units.map(({ unit }) => /\?(partition|segment)=\d+$/.exec(unit)?.[1] ?? "stream"));
  return kind === "kafka" || nouns.size !== 1 ? "partition" : [...nouns][0];
}

export function unitLabel(group) {
  return unitNoun(group).replace(/^./, (letter) => letter.toUpperCase());
}
