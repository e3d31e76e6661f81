/** Loads the current page of a list, and refreshes it while the tab is visible. */
import { element, setText } from "../dom.js";
import { errorMessage, isDenied } from "../requests.js";

const REFRESH_MS = 10_000;

/**
 * Returns a function that loads the page now. `panel` is dimmed meanwhile, and `status` shows a failure.
 * If the token may not read the list, a notice and `whenDenied` replace the panel's content.
 */
export function makeListLoader({ fetchPage, showPage, isRefreshed = () => true, whenDenied = null, panel, status, signal }) {
  let pending = new AbortController();
  let timer = null;
  const load = async () => {
    pending.abort();
    clearTimeout(timer);
    const request = new AbortController();
    pending = request;
    panel.dataset.loading = "true";
    try {
      const page = await fetchPage(request.signal);
      if (request.signal.aborted) return;
      delete status.dataset.state;
      showPage(page);
    } catch (error) {
      if (request.signal.aborted) return;
      if (isDenied(error)) {
        panel.replaceChildren(element("div", { class: "empty" }, element("p", {}, errorMessage(error)), whenDenied));
        delete panel.dataset.loading;
        return;
      }
      status.dataset.state = "bad";
      setText(status, `Failed to load the list: ${errorMessage(error)}`);
    }
    delete panel.dataset.loading;
    if (!document.hidden && isRefreshed()) timer = setTimeout(load, REFRESH_MS);
  };
  document.addEventListener("visibilitychange", () => (document.hidden ? clearTimeout(timer) : load()), { signal });
  signal.addEventListener("abort", () => {
    pending.abort();
    clearTimeout(timer);
  });
  return load;
}
