// Changes between two releases: a map, the values of the selected change, and a table of the first ones.
import { landOfPage } from "../land.js";
import { count, element, write } from "../text.js";
import { WorldMap, unrolledEast } from "../world.js";
import { Change, KINDS } from "./change.js";
import { ChangeLayer } from "./layer.js";

/** Maximum number of rows of each kind in the table. The map shows all changes. */
const MOST_ROWS = 100;

/** Distance from a change within which a click selects it, in pixels. */
const REACH = 6;

/** Shows the changes. `geoclaim diff` writes them into the page. */
export function showDiff({ counts, unplaced, marks, dots }) {
  const lines = document.getElementById("changes").textContent.split("\n");
  const detailed = marks.map(([kind, bbox], at) => new Change(kind, bbox, lines[at]));
  const placed = detailed.filter(({ bbox }) => bbox).concat(dots.map(([kind, x, y]) => new Change(kind, [x, y, x, y])));
  const extent = extentOf(placed);
  const south = Math.min(...extent.map((box) => box[1]));
  const north = Math.max(...extent.map((box) => box[3]));
  const latitude = extent.length && north - south < 40 ? (south + north) / 2 : undefined;
  const map = new WorldMap(document.getElementById("map"), landOfPage(), latitude);
  const ofKind = (changes, kind) => changes.filter((change) => change.kind === kind);
  const layer = new ChangeLayer(map, KINDS.map((kind) => [kind, ofKind(placed, kind)]));
  map.show(extent);
  map.addScale();
  document.getElementById("everything").addEventListener("click", () => map.show(extent));

  const panel = document.getElementById("details");
  const select = (change) => {
    layer.selected = change;
    layer.draw();
    panel.hidden = !change;
    const close = element("button", { type: "button", className: "close", onclick: () => select(null) }, "Close");
    panel.replaceChildren(...(change ? [close, ...described(change)] : []));
  };
  const pick = (change) => {
    select(change);
    if (change.bbox) map.show([change.bbox]);
    panel.parentElement.scrollIntoView({ block: "nearest" });
  };
  map.leaflet.on("click", ({ originalEvent }) => select(layer.at(map.place(originalEvent), map.pixel * REACH)));
  document.addEventListener("keydown", ({ key }) => key === "Escape" && select(null));

  document.getElementById("legend").append(...KINDS.map((kind, at) => legendItem(kind, counts[at], layer)));
  const listed = KINDS.flatMap((kind) => ofKind(detailed, kind).slice(0, MOST_ROWS));
  const total = counts.reduce((sum, one) => sum + one);
  document.querySelector("#list tbody").append(...listed.map((change) => row(change, pick)));
  if (listed.length < total) document.querySelector("#list caption").textContent = `${count(listed.length)} of the changes`;
  document.getElementById("list").hidden = !total;
  write("note", notes(total, detailed.length, unplaced).join(" "));
}

/** Returns a box around the changes of each hemisphere, so that the map can join them at the antimeridian. */
function extentOf(changes) {
  const boxes = [];
  for (const { bbox: [west, south, east, north] } of changes) {
    const box = (boxes[Number(west < 0)] ??= [Infinity, Infinity, -Infinity, -Infinity]);
    box[0] = Math.min(box[0], west);
    box[1] = Math.min(box[1], south);
    box[2] = Math.max(box[2], unrolledEast(west, east));
    box[3] = Math.max(box[3], north);
  }
  return boxes.filter(Boolean);
}

function legendItem(kind, number, layer) {
  const onchange = ({ target }) => {
    layer.hidden[target.checked ? "delete" : "add"](kind);
    layer.draw();
  };
  const box = element("input", { type: "checkbox", checked: true, onchange });
  return element("li", { className: kind }, element("label", {}, box, `${count(number)} ${kind}`));
}

function row(change, pick) {
  const { id, changed } = change.details;
  return element(
    "tr", {},
    element("td", {}, element("button", { type: "button", onclick: () => pick(change) }, id)),
    element("td", { className: change.kind }, change.kind),
    element("td", {}, changed.join(", ")),
  );
}

function notes(total, detailed, unplaced) {
  if (!total) return ["Nothing changed."];
  const notes = ["Click a change to see its values. Shapes are simplified."];
  if (detailed < total) notes.push(`The first ${count(detailed)} changes have values and shapes. The other ${count(total - detailed)} are dots.`);
  if (unplaced) notes.push(`Without a location: ${count(unplaced)}.`);
  return notes;
}

/** Returns the elements that describe a change. */
function described({ kind, details }) {
  if (!details) {
    return [element("h2", {}, kind), element("p", {}, "This page has no values for this change. A diff of a smaller area has them.")];
  }
  const { id, changed, rows, old } = details;
  const heads = { added: ["New"], changed: ["Old", "New"], deleted: ["Old"] }[kind];
  const cell = (value) => element("td", {}, value ?? element("i", {}, "null"));
  const valueRow = ([name, value, ...earlier]) => element(
    "tr", { className: earlier.length || changed.includes(name) ? "differs" : "" },
    element("th", { scope: "row" }, name),
    ...(kind === "changed" ? [earlier.length ? earlier[0] : value, value] : [value]).map(cell),
  );
  const head = element("tr", {}, ...["Column", ...heads].map((text) => element("th", { scope: "col" }, text)));
  const parts = [element("h2", {}, element("bdi", {}, id), `: ${kind}`)];
  if (old) parts.push(element("p", {}, "The geometry changed. The old one is grey, with dashed lines."));
  else if (changed.includes("geometry")) parts.push(element("p", {}, "The geometry changed by less than the map shows."));
  if (rows.length) parts.push(element("table", {}, element("thead", {}, head), element("tbody", {}, ...rows.map(valueRow))));
  return parts;
}
