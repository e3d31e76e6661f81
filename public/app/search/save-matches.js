/** Saves all matches of a search as a file. A file cannot say what it lacks, so the page finds that out first, and asks. */
import { openDialog, showToast } from "../dialogs.js";
import { element, ignoringRepeats, setText } from "../dom.js";
import { formatCount, formatNumberOf } from "../format.js";
import { errorMessage } from "../requests.js";
import { requestMatchesLink, searchPage } from "./api.js";

const MATCHES_PER_REQUEST = 5000;
const SAVING_TEXT = "The browser's downloads show when the file is complete. If it fails, search again.";

/** `lastPage` returns the latest part of the search that is shown. Returns `{ button, status }`. */
export function makeSaveMatches({ name, parameters, lastPage, signal }) {
  const status = element("p", { class: "list-status", role: "status", hidden: true });
  const showStatus = (text) => {
    setText(status, text);
    status.hidden = text === "";
  };
  const findOmissions = async () => {
    let page = lastPage();
    while (page.next !== null) {
      showStatus(`Checking that every record can be searched: ${formatCount(page.searched)} of ${formatNumberOf(page.total, "record")}`);
      page = await searchPage(name, { ...parameters, count: MATCHES_PER_REQUEST, cursor: page.next }, signal);
    }
    signal.throwIfAborted();
    return page.omissions;
  };
  /** The matches on the page may have been erased or trimmed since they were found. */
  const hasMatch = async () => {
    let page = { records: [], next: "" };
    while (page.records.length === 0 && page.next !== null) {
      page = await searchPage(name, { ...parameters, count: 1, cursor: page.next }, signal);
    }
    return page.records.length > 0;
  };
  const save = async () => {
    button.disabled = true;
    try {
      showStatus("");
      const omissions = await findOmissions();
      const hasAny = await hasMatch();
      showStatus(hasAny ? "" : "Nothing was saved, because the matching records have been removed since the search.");
      if (!hasAny) return;
      if (omissions.length === 0) await download(name, parameters, "all matches");
      else confirmOmissions(omissions, () => download(name, { ...parameters, partial: true }, "the matches that were found"));
    } catch (error) {
      if (!signal.aborted) showStatus(`Failed to save the matches: ${errorMessage(error)}`);
    } finally {
      button.disabled = false;
    }
  };
  const button = element("button", { type: "button", onclick: ignoringRepeats(save) }, "Save all matches");
  return { button, status };
}

export function omissionItems(omissions) {
  return omissions.map(({ message }) => element("li", {}, message.replace(/^s/, "S")));
}

function confirmOmissions(omissions, submit) {
  const content = [
    element("p", {}, "Some records could not be searched. The file leaves them out, although they may match."),
    element("ul", { class: "search-omissions" }, omissionItems(omissions)),
  ];
  openDialog({ title: "The file may lack matches", content, submitLabel: "Save without them", submit });
}

/** The node searches again from the start, so the file also has the matches that the page does not show. */
async function download(name, parameters, what) {
  element("a", { href: await requestMatchesLink(name, parameters), download: true }).click();
  showToast(`Saving ${what} as JSON Lines. ${SAVING_TEXT}`);
}
