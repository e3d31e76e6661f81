/** The Files panel of a Details tab: the state of the continuous export, its typed columns, and queries that read its files or its table. */
import { session } from "../auth/session.js";
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatCount, formatDuration, formatNumberOf } from "../format.js";
import { errorMessage } from "../requests.js";
import { readConfig, readWrittenFiles } from "../topic/api.js";
import { makeCommandBox } from "./command-box.js";
import { table as dataTable, definitionList, panel } from "./details-view.js";
import { duckDbQuery } from "./duckdb-query.js";
import { makeNextWrite } from "./next-write.js";
import { formatOffsetsAsRecords } from "./record-counts.js";
import { makeSettingsPanel } from "./settings-panel.js";
import { formatTableName, shellWord, tableQueries } from "./table-queries.js";

export const FORMAT_NAMES = { parquet: "Parquet", jsonl: "JSON Lines", iceberg: "Iceberg table" };

/** The panel is first in `container` while files are on, and absent otherwise. Also feeds the Settings panel. */
export function showFilesPanel(container, { name, stream, feed, signal }) {
  const facts = element("div");
  const problem = element("p", { class: "form-problem", role: "alert" });
  const warning = element("p", { class: "hint" });
  const columns = element("div");
  const notes = element("div", { class: "column-notes" });
  const query = element("div");
  const nextWrite = makeNextWrite(stream, () => refresh());
  const root = panel("Files", [facts, problem, warning, columns, notes, nextWrite.node, query], "files-panel");
  const showSettings = makeSettingsPanel(container);
  let shown = null;
  let written = null;
  let isPollingCluster = false;
  // The commands and queries are rebuilt separately, so that a selection survives a change of the lag.
  const showCommands = () => {
    const columnNotes = shown.filesStatus.columnNotes ?? [];
    const address = feed.cluster?.advertisedAddress;
    const endpoint = address === undefined ? "URL" : shellWord(address);
    renderWhenChanged(notes, [columnNotes, endpoint], () => columnNotes.flatMap((note) => describeNote(note, endpoint)));
    const queries = queriesOf(shown, written, feed);
    renderWhenChanged(query, queries, () =>
      queries.flatMap(([engine, text]) => [element("p", { class: "hint" }, `Query in ${engine}`), makeCommandBox(text)]),
    );
  };
  const show = (config) => {
    showSettings(config);
    const { filesStatus } = config;
    if (filesStatus === undefined) return root.remove();
    renderWhenChanged(facts, [config, stream.count?.mayHaveGaps], () => [definitionList(properties(config, stream))]);
    setText(problem, filesStatus.error === null ? "" : `The export is failing: ${filesStatus.error}`);
    setText(
      warning,
      filesStatus.warning === undefined
        ? ""
        : `Note: ${filesStatus.warning.replace("the contentType setting", "the content type in Settings")}.`,
    );
    const typed =
      filesStatus.misfits === undefined
        ? []
        : (config.columns ?? []).map((column) => ({ ...column, misfits: filesStatus.misfits[column.name] }));
    renderWhenChanged(columns, typed, () => (typed.length === 0 ? [] : [columnsTable(typed), ...describeNames(typed)]));
    shown = config;
    nextWrite.show(config, written);
    const needsAddress = filesStatus.table || filesStatus.columnNotes?.some(({ remedies }) => remedies.length > 0);
    if (needsAddress && !isPollingCluster) {
      isPollingCluster = true;
      feed.listenToAll(showCommands, signal);
    }
    showCommands();
    if (root.parentNode === null) container.prepend(root);
  };
  let readingCount = 0;
  let latestRead = null;
  const refresh = async () => {
    const read = readFiles(name, signal);
    latestRead = read;
    readingCount += 1;
    const [{ value, reason }] = await Promise.allSettled([read]);
    readingCount -= 1;
    if (latestRead !== read) return;
    if (value === undefined) return setText(problem, `These values may be out of date: ${errorMessage(reason)}`);
    written = value.written;
    show(value.config);
  };
  stream.listen(() => readingCount > 0 || refresh(), signal);
  void refresh();
}

async function readFiles(name, signal) {
  const config = await readConfig(name, signal);
  return { config, written: config.filesStatus === undefined ? null : await readWrittenFiles(name, signal) };
}

/** Returns none if the files are in the node's memory, where no engine can reach them. */
function queriesOf(config, written, { cluster, denials }) {
  const { location, table } = config.filesStatus;
  if (location.startsWith("mem://")) return [];
  if (table === undefined) return [["DuckDB", duckDbQuery(config, written)]];
  // A table's queries wait for the listener's address, unless the token may not read it.
  if (cluster === null && !denials.has("cluster")) return [];
  return tableQueries({ table, location }, cluster?.advertisedAddress ?? "http://127.0.0.1:4437", session.token !== null);
}

function columnsTable(columns) {
  const rows = columns.map(({ name, type, path, misfits = 0 }) => [name, type, path, formatCount(misfits)]);
  return dataTable("Typed columns", ["Column", "Type", "Field", "Misfits"], rows);
}

function describeNames(columns) {
  const renamed = columns.filter(({ name, path }) => name !== path).map(({ name, path }) => `${path} as ${name}`);
  if (renamed.length === 0) return [];
  return [element("p", { class: "hint" }, `Query the ${renamed.length === 1 ? "field" : "fields"} ${renamed.join(", ")}.`)];
}

function describeNote({ kind, message, remedies }, endpoint) {
  return [
    element("p", { class: kind === "misfits" ? "warning" : "hint" }, `${capitalize(message)}.`),
    ...remedies.flatMap(({ purpose, command }) => [
      element("p", { class: "hint" }, `${capitalize(purpose)}, run:`),
      makeCommandBox(`${command} --endpoint ${endpoint}`),
    ]),
  ];
}

function capitalize(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

function properties(config, stream) {
  const { files, filesIntervalMs, tableRetentionDays = null } = config;
  const { location, table, fileCount, lagRecords, backfill } = config.filesStatus;
  return [
    ["Format", FORMAT_NAMES[files] ?? files],
    ...(table ? [["Table", element("span", { class: "mono" }, formatTableName(table))]] : []),
    ...(files === "iceberg" ? [["Rows expire", describeExpiry(tableRetentionDays)]] : []),
    ["Interval", formatDuration(filesIntervalMs)],
    ["Location", element("span", { class: "mono" }, location)],
    ["Files written", formatCount(fileCount)],
    ["Export lag", lagRecords === null ? "unknown" : formatOffsetsAsRecords(lagRecords, stream)],
    ...(backfill ? [["Backfill", describeBackfill(backfill)]] : []),
  ];
}

function describeExpiry(days) {
  return days === null ? "never" : `${formatNumberOf(days, "day")} after the day of their append has ended, in UTC`;
}

function describeBackfill({ doneRecords, remainingRecords }) {
  return remainingRecords === null ? "starting" : `${formatCount(doneRecords)} of ${formatNumberOf(doneRecords + remainingRecords, "row")}`;
}
