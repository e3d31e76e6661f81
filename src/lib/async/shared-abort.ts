/**
 * An `AbortController` whose signal thousands of waits listen to, such as the one that stops a node. The runtime searches all of a
 * signal's listeners whenever one is added or removed, so the cost of each wait would otherwise grow with the number of the others.
 */
export function sharedAbortController(): AbortController {
  const controller = new AbortController();
  const listeners = new Set<() => void>();
  controller.signal.addEventListener("abort", () => {
    for (const listener of [...listeners]) if (listeners.delete(listener)) listener();
  });
  Object.assign(controller.signal, {
    addEventListener: (_type: "abort", listener: () => void): void => void listeners.add(listener),
    removeEventListener: (_type: "abort", listener: () => void): void => void listeners.delete(listener),
  });
  return controller;
}
