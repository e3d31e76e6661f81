/**
 * The image's health check: exits with 0 if the admin listener on the given local port reports that the node is ready.
 * It cannot see the node's flags, so it tries HTTP and then HTTPS.
 */
const TIMEOUT_MS = 4000;
const [port] = process.argv.slice(2);

for (const scheme of ["http", "https"]) {
  const url = `${scheme}://127.0.0.1:${port}/ready`;
  try {
    // The certificate does not name the loopback address, and the request carries no secret.
    const response = await fetch(url, { tls: { rejectUnauthorized: false }, signal: AbortSignal.timeout(TIMEOUT_MS) });
    console.log(`${url}: ${response.status} ${await response.text()}`);
    if (response.ok) process.exit(0);
  } catch (error) {
    console.log(`${url}: ${error.message}`);
  }
}
process.exit(1);
