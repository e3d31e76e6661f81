/** The Settings panel of a Details tab: the fields of a configuration that no other panel shows. A new setting needs no code here. */
import { element, renderWhenChanged } from "../dom.js";
import { formatBytes, formatCount, formatDuration } from "../format.js";
import { definitionList, panel } from "./details-view.js";

const SHOWN_ELSEWHERE =
  /^(kafkaTopic|contentType|partitions|columns|tableRetentionDays|(min|max)Segments|(retention|files|split|merge).*)$/;
const UNITS = { Ms: formatDuration, Bytes: formatBytes };

/** Returns a function that shows a configuration. The panel is absent while it would be empty. */
export function makeSettingsPanel(container) {
  const facts = element("div");
  const root = panel("Settings", facts);
  return (config) => {
    const rows = settingRows(config);
    renderWhenChanged(facts, rows, () => [definitionList(rows)]);
    if (rows.length === 0) root.remove();
    else if (root.parentNode === null) container.prepend(root);
  };
}

/** A field's name gives the label and the unit: `compactionLagMs` is the duration "Compaction lag". */
export function settingRows(config) {
  const fields = Object.entries(config).filter(([name, value]) => value !== null && !SHOWN_ELSEWHERE.test(name));
  return fields.map(([name, value]) => {
    const [, stem, unit] = /^(.*?)(Ms|Bytes)?$/.exec(name);
    const label = stem.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`).replace(/^./, (letter) => letter.toUpperCase());
    if (typeof value === "boolean") return [label, value ? "on" : "off"];
    if (typeof value !== "number") return [label, typeof value === "string" ? value : JSON.stringify(value)];
    const format = UNITS[unit] ?? (Number.isInteger(value) ? formatCount : String);
    return [label, format(value)];
  });
}
