// Opens the map of a diff in Chromium, uses it, and takes screenshots.
//
//   node diff.mjs PLAYWRIGHT PAGE SCREENSHOTS
//
// PLAYWRIGHT is the folder of playwright-core. Prints what it found as one JSON object.
import { pathToFileURL } from "node:url";

import { nextFrame } from "./chromium.mjs";
import { hasColour, openViews } from "./views.mjs";

const [playwright, file, screenshots] = process.argv.slice(2);
const found = await openViews({ playwright, url: pathToFileURL(file).href, name: "diff", screenshots, ready: nextFrame, use });
console.log(JSON.stringify(found));

/** Goes to the first changed feature, clicks it on the map, and returns what the page shows. */
async function use(page) {
  const opened = Math.round(await page.evaluate(() => performance.now()));
  const drawn = [];
  for (const kind of ["added", "changed", "deleted", "unchanged"]) if (await hasColour(page, kind)) drawn.push(kind);
  const scale = await page.locator(".leaflet-control-scale").textContent();
  await page.locator("#list tr:has(td.changed) button").first().press("Enter");
  await page.keyboard.press("Escape");
  await page.click("#map");
  await nextFrame(page);
  await page.screenshot({ path: `${screenshots}/diff-selected.png` });
  const cells = (rows) => rows.map((row) => [...row.cells].map((cell) => cell.textContent));
  const lines = (rows) => rows.map((row) => [...row.querySelectorAll("button, div")].map((line) => line.textContent));
  return {
    milliseconds_to_open: opened,
    drawn,
    has_scale: /^\d+ k?m$/.test(scale),
    legend: await page.locator("#legend li").allTextContents(),
    listed: await page.locator("#list tbody tr").evaluateAll(lines),
    selected: await page.locator("#details h2").allTextContents(),
    differences: await page.locator("#details tr.differs").evaluateAll(cells),
    images: await page.locator("img").count(),
  };
}
