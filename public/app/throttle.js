/** Many responses arrive within a moment, and drawing the page after each would take longer than they do. */
const DELAY_MS = 150;

/** Returns a function that has `render` called soon. Further calls until then add nothing. */
export function throttled(render) {
  let timer = null;
  return () => {
    if (timer !== null) return;
    timer = setTimeout(() => {
      timer = null;
      render();
    }, DELAY_MS);
  };
}
