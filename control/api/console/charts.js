// Charts. The server draws them; this adds the legend and the values under the pointer.

import { call, ofBranch } from "./api.js";
import { bytes, dateTime, decimal, duration } from "./format.js";
import { card, fill, h, select } from "./widgets.js";

const RANGES = [[300, "Last 5 minutes"], [900, "Last 15 minutes"], [3600, "Last hour"], [10800, "Last 3 hours"], [21600, "Last 6 hours"],
  [86400, "Last day"], [604800, "Last 7 days"], [2592000, "Last 30 days"]];
const UNITS = {
  COUNT: decimal,
  PER_SECOND: value => `${decimal(value)}/s`,
  MILLISECONDS: value => duration(value / 1000),
  PERCENT: value => `${value.toFixed(2)}%`,
  BYTES: bytes,
  BYTES_PER_SECOND: value => `${bytes(value)}/s`,
};

/** The seconds that charts and insights reach back. */
export const range = () => sessionStorage.getItem("range") ?? "900";

export function rangeChoice() {
  return select("Time range", RANGES, range(), seconds => {
    sessionStorage.setItem("range", seconds);
    dispatchEvent(new Event("refresh"));
  });
}

const swatch = series => h("i.swatch", { style: { background: `#${series.color.toString(16).padStart(6, "0")}` } });

function drawn(chart, { startTime, stepSeconds, margins: [left, right] }, marks) {
  const image = h("img", { src: `data:image/svg+xml,${encodeURIComponent(chart.svg)}`, alt: chart.title, draggable: false });
  const [cursor, tip] = [h("div.cursor"), h("div.tip")];
  const onpointermove = event => {
    const [steps, width] = [chart.series[0].values.length - 1, image.clientWidth - left - right];
    const at = Math.max(0, Math.min(steps, Math.round(((event.offsetX - left) / width) * steps)));
    const x = left + (at / steps) * width;
    const line = series => h("div", swatch(series), h("span", series.name), h("b", series.values[at] === null ? "–" : UNITS[chart.unit](series.values[at])));
    fill(tip, h("small", dateTime(Date.parse(startTime) + at * stepSeconds * 1000)), chart.series.map(line));
    cursor.style.left = `${x}px`;
    Object.assign(tip.style, at > steps / 2 ? { left: "auto", right: `${image.clientWidth - x + 10}px` } : { left: `${x + 10}px`, right: "auto" });
  };
  const shareOf = time => (Date.parse(time) - Date.parse(startTime)) / (stepSeconds * 1000 * ((chart.series[0]?.values.length ?? 0) - 1));
  // The last step ends up to one step before now.
  const mark = ({ time }) => h("i.change", { style: { left: `calc(${left}px + (100% - ${left + right}px) * ${Math.min(1, shareOf(time))})` } });
  const marked = marks.filter(({ time }) => shareOf(time) >= 0);
  const isEmpty = chart.series.every(series => series.values.every(value => value === null));
  const legend = h("div.legend", chart.series.map(series => h("span", { title: series.name }, swatch(series), h("span", series.name))),
    marked.length > 0 && h("span", h("i.swatch.dashed"), marked[0].label.toLowerCase()));
  const plot = isEmpty ? h("div.plot", image, marked.map(mark), h("p.empty", "No data in this time range")) : h("div.plot", { onpointermove }, image, marked.map(mark), cursor, tip);
  return card(chart.title, null, plot, legend);
}

/**
 * A grid of the named charts of the present branch. `refresh` returns the answer of the API.
 * `names` may be a function that always returns as many. `marks` returns the times to point out, each with a label.
 */
export function chartGrid(names, parameters = () => ({}), marks = () => []) {
  const chosen = () => (Array.isArray(names) ? names : names());
  const cells = chosen().map(() => h("div"));
  const element = h("div.grid", cells);
  const refresh = async () => {
    const width = Math.max(200, Math.min(4000, cells[0].clientWidth - 2));
    const asked = { charts: chosen(), seconds: range(), width, utcOffsetMinutes: -new Date().getTimezoneOffset(), ...parameters() };
    const found = await call(ofBranch("charts", asked));
    // A chart under the pointer stays as it is.
    found.charts.forEach((chart, at) => cells[at].querySelector(".plot:hover .tip:not(:empty)") || fill(cells[at], drawn(chart, found, marks())));
    return found;
  };
  return { element, refresh };
}
