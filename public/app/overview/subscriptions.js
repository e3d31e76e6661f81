/** The overview's alert about this node's failing subscriptions. */
import { element, renderWhenChanged } from "../dom.js";
import { formatNumberOf } from "../format.js";
import { subscriptionHref } from "../routes.js";

export function makeSubscriptions() {
  const alert = element("ul", { class: "alert subscriptions-alert", role: "alert", hidden: true });
  const show = ({ activity }) => {
    const { failingCount = 0, failing = [] } = activity?.subscriptions ?? {};
    const total = `Failing on this node in all: ${formatNumberOf(failingCount, "subscription")}`;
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
