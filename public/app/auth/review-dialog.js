/** The last step before a token is issued: what it would allow, as the node has read the form. */
import { openDialog } from "../dialogs.js";
import { element } from "../dom.js";
import { definitionList } from "../pages/details-view.js";
import { rightsTable, scopeFacts } from "./rights-table.js";
import { AUDIENCE_LABELS } from "./scope.js";

/** The first argument is the result of `previewToken`. */
export function openReviewDialog({ id, scope, role, limits, streamRights }, issue) {
  const audiences = scope.audiences.map((audience) => AUDIENCE_LABELS[audience] ?? audience).join(", ");
  const facts = [["Id", id], ...scopeFacts({ scope, role, limits }), ["Accepted by", audiences]].filter(([, value]) => value !== null);
  const content = element("div", {}, rightsTable(streamRights), definitionList(facts));
  openDialog({ title: "Issue this token?", content, submitLabel: "Issue", cancelLabel: "Go back", submit: issue });
}
