/** The page for an unknown route. */
import { element } from "../dom.js";
import { streamsHref } from "../routes.js";

export function showUnknown(root, { path }) {
  root.append(
    element("h1", { tabindex: "-1" }, "Page not found"),
    element("p", {}, "The address ", element("code", {}, path), " does not match any page. In a stream name, write % as %25."),
    element("p", {}, element("a", { href: "#/" }, "Overview"), " · ", element("a", { href: streamsHref() }, "All streams")),
  );
  return { title: "Not found" };
}
