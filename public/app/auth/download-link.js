/**
 * A link that downloads a record or a payload. A link cannot send a header, and a script could neither hold a large payload nor
 * follow its redirect to the bucket. So under auth, a click adds a signed token to the URL.
 */
import { showToast } from "../dialogs.js";
import { element } from "../dom.js";
import { errorMessage } from "../requests.js";
import { signDownload } from "./api.js";
import { session } from "./session.js";

export function downloadLink({ name, href, fileName, label }) {
  const onclick = async (event) => {
    if (session.token === null) return;
    event.preventDefault();
    try {
      const signed = `${href}${href.includes("?") ? "&" : "?"}access_token=${await signDownload(name)}`;
      element("a", { href: signed, download: fileName }).click();
    } catch (error) {
      showToast(`Failed to download: ${errorMessage(error)}`);
    }
  };
  return element("a", { href, download: fileName, onclick }, label);
}
