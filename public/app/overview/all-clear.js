/** One line that stands for all of the overview's panels that have nothing to report, and says what they could not see. */
import { element, setState, setText } from "../dom.js";

const ALTERNATIVES = new Intl.ListFormat("en-GB", { type: "disjunction" });

export function makeAllClear() {
  const dot = element("span", { class: "dot" });
  const text = element("span");
  const node = element("p", { class: "all-clear", hidden: true }, dot, text);
  const subjects = [];
  const gaps = [];

  const render = () => {
    const labels = subjects.filter(({ isEmpty }) => isEmpty).map(({ label }) => label);
    const claim = labels.length === 0 ? [] : [`No ${ALTERNATIVES.format(labels)}.`];
    const limits = gaps.flatMap(({ sentence }) => sentence ?? []);
    node.hidden = claim.length + limits.length === 0;
    setState(dot, limits.length === 0 ? "good" : "quiet");
    setText(text, [...claim, ...limits].join(" "));
  };
  /** Hides the panel, and returns a function that takes whether it is empty. Until that is known, the line makes no claim about it. */
  const standFor = (panel, label) => {
    const subject = { label, isEmpty: false };
    subjects.push(subject);
    panel.hidden = true;
    return (isEmpty) => {
      subject.isEmpty = isEmpty;
      panel.hidden = isEmpty;
      render();
    };
  };
  /** Returns a function that takes a sentence about what the claim leaves out, or null. */
  const addGap = () => {
    const gap = { sentence: null };
    gaps.push(gap);
    return (sentence) => {
      gap.sentence = sentence;
      render();
    };
  };
  return { node, standFor, addGap };
}
