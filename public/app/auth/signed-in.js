/** The buttons in the top bar that log out and say who is signed in, and the dialog with what their token allows. */

import { openDialog, showToast } from "../dialogs.js";
import { element, setText } from "../dom.js";
import { definitionList } from "../pages/details-view.js";
import { permissions } from "./permissions.js";
import { rightsTable, scopeFacts } from "./rights-table.js";
import { session } from "./session.js";

/** Returns a function that shows the feed's identity. */
export function wireSignedIn(button, feed) {
  button.addEventListener("click", () => openIdentityDialog(feed.identity));
  return () => {
    const { identity } = feed;
    button.hidden = identity?.auth !== "required";
    if (button.hidden) return;
    const name = identity.user ?? identity.subject ?? identity.id ?? "cluster secret";
    setText(button, name);
    button.title = `Signed in as ${name}`;
    button.ariaLabel = button.title;
  };
}

export function wireLogOut(button) {
  button.addEventListener("click", async () => {
    try {
      await session.logOut();
    } catch (error) {
      showToast(`You are logged out here, but the provider has not revoked your sign-in. ${error.message}`);
    }
  });
}

function openIdentityDialog({ id, subject = null, user = null, scope, limits }) {
  const rows = [["User", user], ["Subject", subject], ["Token", id], ...scopeFacts({ scope, role: permissions.role, limits })];
  const content = element("div", {}, definitionList(rows.filter(([, value]) => value !== null)), rightsTable(permissions.streamRights));
  openDialog({ title: "Your token", content, submitLabel: "Close", hasCancel: false, submit: () => {} });
}
