// Opens a page in Chromium at several sizes, with light and dark colours.
import { launch, openPage } from "./chromium.mjs";

/** 1,280 × 900 pixels at a zoom of 200 % leave room for half as many. */
const SIZES = {
  desktop: { width: 1280, height: 900 },
  phone: { width: 390, height: 844 },
  zoomed: { width: 640, height: 450 },
};

/**
 * Opens a page in each view, and takes screenshots named after it. `ready` waits until a page is complete. `use` receives the
 * page in the first view, and its result becomes part of the returned object.
 */
export async function openViews({ playwright, url, name, screenshots, ready = async () => {}, use }) {
  const browser = await launch(playwright);
  const found = { requests: [], errors: [], wider_than_screen: [] };
  for (const [size, viewport] of Object.entries(SIZES)) {
    for (const colorScheme of ["light", "dark"]) {
      const page = await openPage(browser, { viewport, colorScheme, permissions: ["clipboard-read", "clipboard-write"] });
      page.on("request", (request) => found.requests.push(request.url()));
      page.on("console", (message) => message.type() === "error" && found.errors.push(message.text()));
      page.on("pageerror", (error) => found.errors.push(String(error)));
      await page.goto(url);
      await ready(page);
      const width = await page.evaluate(() => document.documentElement.scrollWidth);
      if (width > viewport.width) found.wider_than_screen.push(`${size}: ${width}`);
      await page.screenshot({ path: `${screenshots}/${name}-${size}-${colorScheme}.png` });
      if (size === "desktop" && colorScheme === "light") Object.assign(found, await use(page));
      await page.close();
    }
  }
  await browser.close();
  return found;
}

/** Returns whether the canvases of a map have the colour of the style sheet with this name, also if it is translucent. */
export function hasColour(page, name) {
  return page.evaluate((name) => {
    const probe = document.createElement("canvas").getContext("2d");
    probe.fillStyle = getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);
    probe.fillRect(0, 0, 1, 1);
    const wanted = probe.getImageData(0, 0, 1, 1).data;
    return [...document.querySelectorAll("#map canvas")].some((canvas) => {
      const { data } = canvas.getContext("2d").getImageData(0, 0, canvas.width, canvas.height);
      for (let at = 0; at < data.length; at += 4) {
        if (data[at + 3] > 60 && [0, 1, 2].every((part) => Math.abs(data[at + part] - wanted[part]) < 5)) return true;
      }
      return false;
    });
  }, name);
}
