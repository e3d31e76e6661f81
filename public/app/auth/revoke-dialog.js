/** The dialog that revokes a token, and says who loses access with it. */
import { confirmByName, showToast } from "../dialogs.js";
import { element } from "../dom.js";
import { revokeToken } from "./api.js";

const EFFECT = "Within a second, every node rejects this token and the URLs that it has signed, and ends their live reads.";

/** The first argument is a listed token. `isOwn` says whether the user's own rights come from it. */
export function openRevokeDialog({ id, signIn }, isOwn, onRevoked) {
  const ownNote = isOwn && signIn === undefined ? " It is your own token, so you will be logged out." : "";
  confirmByName({
    title: "Revoke the token",
    name: id,
    noun: "token",
    consequence: `${EFFECT} Tokens that it has issued stay valid.${ownNote}`,
    fields: signIn === undefined ? [] : [element("p", { class: "callout" }, describeLockout(signIn, isOwn))],
    submitLabel: "Revoke",
    submit: async () => {
      await revokeToken(id);
      showToast(`Revoked ${id}`);
      void onRevoked();
    },
  });
}

function describeLockout({ role }, isOwn) {
  if (role === null) return "This locks out everyone who signs in with your provider, unless one of their roles has a token.";
  const lockout = `This locks out everyone who signs in with the role ${role}${isOwn ? ", including you" : ""}.`;
  return `${lockout} They keep only what the token of another of their roles allows, or else the token oidc.`;
}
