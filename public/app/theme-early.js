/** Applies the saved theme before the first paint. `theme.js` handles changing it. */
try {
  const chosen = localStorage.getItem("pico-theme");
  if (chosen === "light" || chosen === "dark") document.documentElement.dataset.theme = chosen;
} catch {
  // Storage may be blocked. The system theme then applies.
}
