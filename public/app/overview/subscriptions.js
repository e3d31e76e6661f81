/** The overview's alert about the failing subscriptions of all nodes. */
import { element, renderWhenChanged } from "../dom.js";
import { formatNumberOf } from "../format.js";
import { subscriptionHref } from "../routes.js";
import { withThisNode } from "./cluster-warnings.js";

export function makeSubscriptions() {
  const alert = element("ul", { class: "alert subscriptions-alert", role: "alert", hidden: true });
  const show = (feed, report) => {
    const parts = withThisNode(report, feed).map(({ subscriptions }) => subscriptions);
    const failing = parts.flatMap((part) => part.failing);
    const failingCount = parts.reduce((sum, part) => sum + part.failingCount, 0);
    const total = `Failing in all: ${formatNumberOf(failingCount, "subscription")}`;
    renderWhenChanged(alert, [failing, total], () => [
      ...failing.map(failureLine),
      ...(failingCount > failing.length ? [element("li", {}, total)] : []),
    ]);
    alert.hidden = failingCount === 0;
  };
  return { alert, show };
}

function failureLine({ root, id, error }) {
  const link = element("a", { href: subscriptionHref({ root, id }) }, id);
  return element("li", {}, 'The subscription "', link, `"${root === "" ? "" : ` under ${root}`} is failing: ${error}`);
}
