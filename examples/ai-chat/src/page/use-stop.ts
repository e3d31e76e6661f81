import { useEffect, useState } from "react";

const REPEAT_MS = 500;

export interface Stop {
  readonly stop: () => Promise<void>;
  readonly hasFailed: boolean;
}

/** The `stop` of `useChat` would only disconnect this page. This ends the answer, and with it the response of every page. */
export function useStop(url: string, isAnswering: boolean): Stop {
  const [outcome, setOutcome] = useState<"none" | "too early" | "failed">("none");

  async function stop(): Promise<void> {
    setOutcome("none");
    const response = await fetch(url, { method: "POST" }).catch(() => null);
    if (!response?.ok) setOutcome("failed");
    else if (!(await response.json()).stopped) setOutcome("too early");
  }

  // Just after Send, the answer may not have started yet.
  useEffect(() => {
    if (!isAnswering) setOutcome("none");
    if (!isAnswering || outcome !== "too early") return;
    const timer = setTimeout(stop, REPEAT_MS);
    return () => clearTimeout(timer);
  });

  return { stop, hasFailed: outcome === "failed" };
}
