/** Real streams behind both listeners, stopped after each test. */
import { afterEach } from "bun:test";
import { listenTo, type TestListenerOptions, type TestListeners } from "./test-listener.ts";
import { TestNode } from "./test-node.ts";

/** Call once at the top of a test file. The returned function starts a node and returns the URLs of the stream `/s`. */
export function useServedNodes() {
  const open: TestListeners[] = [];
  afterEach(() => Promise.all(open.splice(0).map((listeners) => listeners.stop())));
  return async (contentType: string | null = "text/plain", options: TestListenerOptions = {}) => {
    const node = await new TestNode().start(1);
    const listeners = listenTo(node.streams, options);
    open.push(listeners);
    if (contentType !== null) await node.create("/s", { contentType });
    const pico = `${listeners.pico}/s`;
    return {
      node,
      pico,
      durableStreams: `${listeners.durableStreams}/s`,
      /** Appends one record per body through the Pico listener. Strings are Latin-1, so each character is one byte. */
      async append(...bodies: (string | Uint8Array)[]) {
        for (const body of bodies) {
          const response = await fetch(pico, { method: "POST", body: typeof body === "string" ? Buffer.from(body, "latin1") : body });
          if (!response.ok) throw new Error(await response.text());
        }
      },
      close: () => fetch(pico, { method: "POST", headers: { "pico-closed": "true" } }),
    };
  };
}
