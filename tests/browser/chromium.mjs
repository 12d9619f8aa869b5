// Starts Chromium, and opens pages with time limits for a busy machine.
import { createRequire } from "node:module";

/**
 * Time limit for one step, in milliseconds. It only ends a test that hangs. Other tests share the processor, so a page can need
 * more than the 30 seconds that Playwright allows by default.
 */
const TIMEOUT = 600_000;

/** Starts the browser. `playwright` is the folder of playwright-core. */
export function launch(playwright) {
  const { chromium } = createRequire(import.meta.url)(playwright);
  return chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", timeout: TIMEOUT });
}

/** Opens an empty page that shares no state with other pages. `options` are those of `browser.newPage`. */
export async function openPage(browser, options) {
  const page = await browser.newPage(options);
  page.setDefaultTimeout(TIMEOUT);
  return page;
}

/** Waits until the page has drawn its pending changes. */
export function nextFrame(page) {
  return page.evaluate(() => new Promise(requestAnimationFrame));
}
