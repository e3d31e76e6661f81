/** The Files panel of a Details tab: the state of the continuous export, and a query that reads its files. */
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatCount, formatDuration, formatNumberOf } from "../format.js";
import { errorMessage } from "../requests.js";
import { readConfig } from "../topic/api.js";
import { makeCommandBox } from "./command-box.js";
import { definitionList, panel } from "./details-view.js";
import { duckDbQuery } from "./duckdb-query.js";
import { makeSettingsPanel } from "./settings-panel.js";

const FORMAT_NAMES = { parquet: "Parquet", jsonl: "JSON Lines" };

/** The panel is first in `container` while files are on, and absent otherwise. Also feeds the Settings panel. */
export function showFilesPanel(container, { name, stream, signal }) {
  const facts = element("div");
  const problem = element("p", { class: "form-problem", role: "alert" });
  const warning = element("p", { class: "hint" });
  const query = element("div");
  const root = panel("Files", [facts, problem, warning, query], "files-panel");
  const showSettings = makeSettingsPanel(container);
  const show = (config) => {
    showSettings(config);
    const { files, filesStatus } = config;
    if (filesStatus === undefined) return root.remove();
    renderWhenChanged(facts, config, () => [definitionList(properties(config))]);
    setText(problem, filesStatus.error === null ? "" : `The export is failing: ${filesStatus.error}`);
    setText(warning, filesStatus.warning === undefined ? "" : `Note: ${filesStatus.warning}.`);
    // The query is rebuilt separately, so that its selection survives a change of the lag.
    const sql = duckDbQuery(files, filesStatus.location);
    renderWhenChanged(query, sql, () => (sql === null ? [] : [element("p", { class: "hint" }, "Query in DuckDB"), makeCommandBox(sql)]));
    if (root.parentNode === null) container.prepend(root);
  };
  let isReading = false;
  const refresh = async () => {
    if (isReading) return;
    isReading = true;
    try {
      show(await readConfig(name, signal));
    } catch (error) {
      setText(problem, `These values may be out of date: ${errorMessage(error)}`);
    }
    isReading = false;
  };
  stream.listen(refresh, signal);
  void refresh();
}

function properties({ files, filesIntervalMs, filesStatus: { location, fileCount, lagRecords } }) {
  return [
    ["Format", FORMAT_NAMES[files] ?? files],
    ["Interval", formatDuration(filesIntervalMs)],
    ["Location", element("span", { class: "mono" }, location)],
    ["Files written", formatCount(fileCount)],
    ["Export lag", lagRecords === null ? "unknown" : formatNumberOf(lagRecords, "record")],
  ];
}
