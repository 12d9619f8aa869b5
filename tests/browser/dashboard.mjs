// Draws a Grafana dashboard without Grafana: runs the queries of its panels, and takes a screenshot.
//
//   node dashboard.mjs PLAYWRIGHT DASHBOARD PROMETHEUS SECONDS SCREENSHOT
//
// PLAYWRIGHT is the folder of playwright-core, PROMETHEUS the URL of a server, and SECONDS the time before now that the
// panels show. Prints the titles of panels without data as one JSON object.
import { readFileSync } from "node:fs";

import { launch, openPage } from "./chromium.mjs";

const [playwright, file, prometheus, seconds, screenshot] = process.argv.slice(2);
const dashboard = JSON.parse(readFileSync(file, "utf8"));
const colours = ["#2b6cb0", "#2f855a", "#c05621", "#6b46c1", "#b7791f", "#c53030", "#319795", "#718096"];
const end = Date.now() / 1000;
const start = end - Number(seconds);

const panels = [];
for (const panel of dashboard.panels) {
  const lines = [];
  for (const target of panel.targets) lines.push(...(await query(target)));
  panels.push({ title: panel.title, unit: panel.fieldConfig.defaults.unit, lines });
}

const browser = await launch(playwright);
const page = await openPage(browser, { viewport: { width: 1300, height: 900 } });
await page.setContent(`<style>
  body { font: 13px system-ui, sans-serif; margin: 16px; display: grid; grid-template-columns: 1fr 1fr; gap: 16px }
  h1 { grid-column: 1 / 3; font-size: 18px; margin: 0 } h2 { font-size: 13px; margin: 0 0 4px }
  section { border: 1px solid #ddd; padding: 8px } svg { width: 100%; height: 130px } span { margin-right: 12px }
</style><h1>${dashboard.title}</h1>${panels.map(drawn).join("")}`);
await page.screenshot({ path: screenshot, fullPage: true });
await browser.close();
console.log(JSON.stringify({ panels: panels.length, empty: panels.filter(isEmpty).map((panel) => panel.title) }));

/** Runs a query with the variables of the dashboard, and returns its lines. */
async function query(target) {
  const expression = target.expr
    .replaceAll("$__rate_interval", "20s")
    .replaceAll("$instance", ".*")
    .replaceAll("$job", "geoclaim");
  const parameters = new URLSearchParams({ query: expression, start, end, step: Math.max(1, Math.round(seconds / 300)) });
  const answer = await (await fetch(`${prometheus}/api/v1/query_range?${parameters}`)).json();
  if (answer.status !== "success") throw new Error(`${target.expr}: ${answer.error}`);
  return answer.data.result.map(({ metric, values }) => ({
    name: target.legendFormat.replace(/\{\{(\w+)\}\}/g, (_, label) => metric[label] ?? ""),
    points: values.map(([time, value]) => [time, Number(value)]).filter(([, value]) => Number.isFinite(value)),
  }));
}

function isEmpty(panel) {
  return panel.lines.every((line) => line.points.length === 0);
}

function drawn({ title, unit, lines }) {
  const highest = Math.max(1e-9, ...lines.flatMap((line) => line.points.map(([, value]) => value)));
  const place = ([time, value]) => `${(((time - start) / seconds) * 600).toFixed(1)},${(125 - (value / highest) * 115).toFixed(1)}`;
  const colour = (at) => colours[at % colours.length];
  const paths = lines.map((line, at) => `<polyline fill="none" stroke="${colour(at)}" points="${line.points.map(place).join(" ")}"/>`);
  const names = lines.map((line, at) => `<span style="color:${colour(at)}">${line.name}</span>`);
  return `<section><h2>${title}</h2><div>highest: ${highest.toPrecision(3)} ${unit}</div>
    <svg viewBox="0 0 600 130" preserveAspectRatio="none">${paths.join("")}</svg><div>${names.join("")}</div></section>`;
}
