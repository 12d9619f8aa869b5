// Opens the report of a demo in Chromium, uses it, and takes screenshots.
//
//   node report.mjs PLAYWRIGHT REPORT SCREENSHOTS
//
// PLAYWRIGHT is the folder of playwright-core. Prints what it found as one JSON object.
import { pathToFileURL } from "node:url";

import { nextFrame } from "./chromium.mjs";
import { hasColour, openViews } from "./views.mjs";

const [playwright, report, screenshots] = process.argv.slice(2);
const found = await openViews({ playwright, url: pathToFileURL(report).href, name: "report", screenshots, use });
console.log(JSON.stringify(found));

/** Uses the map with the keyboard alone, and returns what the page shows. */
async function use(page) {
  const drawn = () => page.evaluate(() => [...document.querySelectorAll("#map canvas")].map((canvas) => canvas.toDataURL()).join());
  const shown = {
    heading: await page.textContent("h1"),
    rows: await page.locator("tbody tr").count(),
    inside: await page.locator("tbody td.inside").count(),
    areas: (await page.locator("#goto button").count()) - 1,
    images: await page.locator("img").count(),
    draws_features: await hasColour(page, "inside"),
    draws_areas: await hasColour(page, "area"),
  };
  const home = await drawn();
  await page.focus("#map");
  await page.keyboard.press("+");
  await nextFrame(page);
  const zoomed = await drawn();
  await page.focus("tbody button");
  await page.keyboard.press("Enter");
  await nextFrame(page);
  return { ...shown, keyboard: zoomed !== home && (await drawn()) !== zoomed };
}
