export async function publish(url, tokens) {
  const id = crypto.randomUUID();
  const stamp = (epoch, seq) => ({ "Pico-Producer-Id": id, "Pico-Producer-Epoch": epoch, "Pico-Producer-Seq": seq });
  // The stream is deleted a day after its last use.
  await send(url, { method: "PUT", headers: { "Content-Type": "text/plain", "Pico-TTL": "86400" } });
  let seq = 0;
  try {
    for await (const token of tokens) {
      if (token !== "") await send(url, { method: "POST", headers: stamp(0, seq++), body: token });
    }
    await send(url, { method: "POST", headers: { ...stamp(0, seq), "Pico-Closed": "true" } });
  } catch (error) {
    // End the stream with a record that has the key "error", or the page would wait for more.
    // A new epoch starts at 0, whether or not the last append was stored.
    const headers = { ...stamp(1, 0), "Pico-Key": "error", "Pico-Closed": "true" };
    await send(url, { method: "POST", headers, body: "failed" }).catch(console.error);
    throw error;
  }
}

/** Retries for two minutes while the node is down or busy. */
async function send(url, init) {
  const deadline = Date.now() + 120_000;
  while (Date.now() < deadline) {
    const response = await fetch(url, { ...init, signal: AbortSignal.timeout(10_000) }).catch(() => null);
    const text = await response?.text().catch(() => "");
    if (response?.ok) return;
    if (response !== null && response.status < 500 && response.status !== 429) throw new Error(text);
    await new Promise((resolve) => setTimeout(resolve, 500));
  }
  throw new Error(`${url} has been unavailable for two minutes`);
}
