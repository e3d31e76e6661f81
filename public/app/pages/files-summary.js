/**
 * What every tab of a stream or topic shows of its files: a tag in the header if it is a table or is exported, and a notice if values did
 * not fit its typed columns. The Details tab has the rest.
 */
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatNumberOf } from "../format.js";
import { streamHref } from "../routes.js";
import { readConfig } from "../topic/api.js";
import { FORMAT_NAMES } from "./files-panel.js";
import { formatTableName } from "./table-queries.js";

/** Call `show` whenever a tab is opened, and `refresh` after a change of the settings. It does not poll, since most streams have no files. */
export function makeFilesSummary(name, signal) {
  const detailsHref = streamHref(name, { view: "details" });
  const tag = element("a", { class: "tag files-tag", "data-state": "topic", href: detailsHref, hidden: true });
  const notice = element("p", { class: "warning misfit-notice", hidden: true });
  let shownView = null;
  const refresh = async () => {
    // The page itself reports a stream that is missing or cannot be read.
    const [{ value: config }] = await Promise.allSettled([readConfig(name, signal)]);
    tag.hidden = config?.filesStatus === undefined;
    if (!tag.hidden) setText(tag, describeFiles(config));

    const notes = config?.filesStatus?.columnNotes ?? [];
    const columns = notes.filter(({ kind }) => kind === "misfits").map(({ column }) => column);
    notice.hidden = columns.length === 0 || shownView === "details";
    if (notice.hidden) return;
    renderWhenChanged(notice, columns, () => [
      `Values did not fit the typed ${columns.length === 1 ? "column" : "columns"} ${columns.join(", ")}, and are null there. `,
      element("a", { href: detailsHref }, "See what to do"),
    ]);
  };
  const show = (view) => {
    shownView = view;
    if (view === "details") notice.hidden = true;
    return refresh();
  };
  return { tag, notice, show, refresh };
}

function describeFiles({ files, tableRetentionDays = null, filesStatus: { table } }) {
  if (files !== "iceberg") return `exported as ${FORMAT_NAMES[files] ?? files}`;
  const expiry = tableRetentionDays === null ? "" : `, rows expire after ${formatNumberOf(tableRetentionDays, "day")}`;
  return `${table ? `table ${formatTableName(table)}` : "table"}${expiry}`;
}
