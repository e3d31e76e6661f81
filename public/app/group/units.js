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
