import { type ReactNode, useEffect, useState } from "react";

const CHECK_MS = 3000;

/** While the page waits, this tells an outage from a slow model. The backend keeps a response open through an outage of PicoMQ. */
export function OutageNotice(): ReactNode {
  const [isDown, setIsDown] = useState(false);
  useEffect(() => {
    const timer = setInterval(async () => {
      const response = await fetch("/api/health").catch(() => null);
      setIsDown(!response?.ok);
    }, CHECK_MS);
    return () => clearInterval(timer);
  }, []);
  return isDown && <p role="alert">The server is unavailable. Waiting for it to come back…</p>;
}
