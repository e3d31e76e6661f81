/** Streams and topics share their URLs. This shows a stream's page until the node says that the name is a topic's, and back again. */
import { dismissDialogs } from "../dialogs.js";
import { showTopic } from "../topic/page.js";
import { showStream } from "./stream.js";

export function showStreamOrTopic(root, firstRoute, context) {
  let route = firstRoute;
  let abort = new AbortController();
  let page = null;
  const open = (show, callbacks) => {
    const hadFocus = root.contains(document.activeElement);
    abort.abort();
    abort = new AbortController();
    root.replaceChildren();
    page = show(root, route, { ...context, ...callbacks, signal: abort.signal });
    if (hadFocus) root.querySelector("h1").focus({ preventScroll: true });
  };
  const openStream = () => open(showStream, { onTopic: (head) => open(showTopic, { head, onReplaced }) });
  const onReplaced = () => {
    // An open dialog would act on segments that no longer exist.
    dismissDialogs();
    openStream();
  };
  context.signal.addEventListener("abort", () => abort.abort(), { once: true });
  openStream();
  const update = (wanted) => {
    route = wanted;
    page.update(wanted);
  };
  return { title: route.segment === null ? route.name : `${route.name}, segment ${route.segment}`, update };
}
