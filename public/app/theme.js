/** The light, dark or system theme. The choice is saved in the browser; by default the page follows the system. */
const KEY = "pico-theme";
const CHOICES = ["system", "light", "dark"];
const SYMBOLS = { system: "◐", light: "☀", dark: "☾" };

/** Sets up the theme button. Calls `onChange` whenever the user or the system changes the colours. */
export function wireThemeToggle(button, onChange) {
  const show = () => {
    const choice = currentChoice();
    button.textContent = SYMBOLS[choice];
    button.setAttribute("aria-label", `Theme: ${choice}. Change`);
    button.title = `Theme: ${choice}`;
  };
  button.addEventListener("click", () => {
    choose(CHOICES[(CHOICES.indexOf(currentChoice()) + 1) % CHOICES.length]);
    show();
    onChange();
  });
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", onChange);
  show();
}

function currentChoice() {
  return document.documentElement.dataset.theme ?? "system";
}

function choose(choice) {
  if (choice === "system") delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = choice;
  try {
    if (choice === "system") localStorage.removeItem(KEY);
    else localStorage.setItem(KEY, choice);
  } catch {
    // Storage may be blocked. The choice then lasts until the page is reloaded.
  }
}
