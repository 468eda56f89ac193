// Dark and light. The page follows the system until the user chooses, and the browser remembers that choice.
import { createStore } from './store.js';

const STORAGE_KEY = 'ottla.theme';
const systemIsDark = matchMedia('(prefers-color-scheme: dark)');
const systemTheme = () => (systemIsDark.matches ? 'dark' : 'light');

/** @type {string | null} */
let chosen = null;
try {
  chosen = localStorage.getItem(STORAGE_KEY);
} catch {
  // A browser that blocks storage follows the system.
}

export const theme = createStore('');

function apply() {
  document.documentElement.dataset.theme = chosen ?? systemTheme();
  theme.set(chosen ?? systemTheme());
}

apply();
systemIsDark.addEventListener('change', apply);

export function toggleTheme() {
  const next = theme.get() === 'dark' ? 'light' : 'dark';
  chosen = next === systemTheme() ? null : next;
  apply();
  try {
    if (chosen) localStorage.setItem(STORAGE_KEY, chosen);
    else localStorage.removeItem(STORAGE_KEY);
  } catch {
    // Without storage the choice lasts until the page is loaded again.
  }
}

/**
 * The colour of a CSS variable in the current theme, for a canvas.
 * @param {string} variable
 */
export function colorOf(variable) {
  const probe = document.body.appendChild(document.createElement('span'));
  probe.style.color = `var(${variable})`;
  const { color } = getComputedStyle(probe);
  probe.remove();
  return color;
}
