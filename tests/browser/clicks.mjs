// Clicks an envelope on the live map every second, and prints the milliseconds until its details are drawn.
//
//   node clicks.mjs PLAYWRIGHT URL SECONDS
//
// PLAYWRIGHT is the folder of playwright-core. The first line of the output is "ready", when the page is loaded. The second one is
// a JSON array.
import { existsSync } from "node:fs";

import { launch, openPage } from "./chromium.mjs";

// The browser creates a profile of several megabytes and waits until the disk has it. That would delay the disk writes of the
// programs that are measured.
if (existsSync("/dev/shm")) process.env.TMPDIR = "/dev/shm";

const [playwright, url, seconds] = process.argv.slice(2);
const browser = await launch(playwright);
const page = await openPage(browser);
await page.goto(url);
await page.waitForFunction(() => document.querySelector("#connection").textContent === "connected");
// The browser itself is busy for some seconds after its start. Only the open page is measured.
await page.waitForTimeout(3000);
console.log("ready");
// The page clicks by itself, because messages between the browser and this program take time of the processor.
const times = await page.evaluate(async (seconds) => {
  const frame = () => new Promise(requestAnimationFrame);
  const pause = () => new Promise((resolve) => setTimeout(resolve, 1000));
  const details = document.querySelector("#details");
  // A loop over frames would make the browser draw the page again and again.
  const isShown = () => new Promise((resolve) => {
    const observer = new MutationObserver(() => {
      if (!details.querySelector("dl")) return;
      observer.disconnect();
      resolve();
    });
    observer.observe(details, { childList: true, subtree: true });
  });
  const times = [];
  const end = performance.now() + seconds * 1000;
  while (performance.now() < end) {
    await pause();
    const button = document.querySelector("#latest button");
    if (!button) continue;
    const started = performance.now();
    const shown = isShown();
    button.click();
    await shown;
    // The page draws the frame after these callbacks, and only then runs the next task.
    await frame();
    await new Promise((resolve) => setTimeout(resolve));
    times.push(Math.round(performance.now() - started));
    details.querySelector(".close").click();
  }
  return times;
}, Number(seconds));
await browser.close();
console.log(JSON.stringify(times));
