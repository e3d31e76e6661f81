/** The overview's alert about this node's failing subscriptions. */
import { element, renderWhenChanged } from "../dom.js";
import { formatNumberOf } from "../format.js";

export function makeSubscriptions() {
  const alert = element("ul", { class: "alert subscriptions-alert", role: "alert", hidden: true });
  const show = ({ activity }) => {
    // The page may have been loaded from a newer node than the one that responds.
    const { failingCount = 0, failing = [] } = activity?.subscriptions ?? {};
    const lines = failing.map(
      ({ root, id, error }) => `The subscription "${id}"${root === "" ? "" : ` under ${root}`} is failing: ${error}`,
    );
    if (failingCount > failing.length) lines.push(`Failing on this node in all: ${formatNumberOf(failingCount, "subscription")}`);
    renderWhenChanged(alert, lines, () => lines.map((text) => element("li", {}, text)));
    alert.hidden = lines.length === 0;
  };
  return { alert, show };
}
