/** A partitioned topic's partitions as cards, coloured by node, with their load. */
import { element, renderWhenChanged } from "../dom.js";
import { streamHref } from "../routes.js";
import { colorsOf, formatOwner } from "./layout.js";
import { loadBar, showLoads } from "./load-bars.js";

export function makePartitionGrid(name) {
  const node = element("div", { class: "partition-grid" });
  const show = (layout) => {
    const { segments } = layout;
    const colors = colorsOf(layout);
    const owners = segments.map(({ owner }) => owner);
    renderWhenChanged(node, owners, () => segments.map((partition) => partitionCard(name, partition, colors)));
    showLoads(node, segments);
  };
  return { node, show };
}

function partitionCard(name, { id, owner }, colors) {
  return element(
    "a",
    { class: "partition-card", href: streamHref(name, { segment: id }), "data-node-color": colors.get(owner) },
    element("strong", {}, `Partition ${id}`),
    element("span", { class: "hint" }, formatOwner(owner)),
    loadBar(id),
  );
}
