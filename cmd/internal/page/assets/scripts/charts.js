// Renders the write throughput and latency charts. The SVG stretches to any width, so the labels are HTML elements,
// which keep their size.

import { html, render, svg } from "./dom.js";
import { clock, duration, none, percent, rate, roundUp, secondsBetween } from "./format.js";

/** The width and the height of a plot, in its own coordinates. */
const size = 1000;

export function renderCharts({ curves, timeline }) {
  const seconds = curves.writes.length * curves.stepSeconds;
  const axis = { start: new Date(curves.end) - seconds * 1000, seconds };
  const elections = timeline.filter((entry) => entry.kind === "election").map((entry) => entry.time);

  const writes = {
    title: "Committed entries",
    format: (n) => `${rate(n)}/s`,
    scale: linearScale(curves.writes),
    series: [{ name: "now", style: "primary", values: curves.writes, isFilled: true }],
  };
  const latency = {
    title: "Latency",
    format: duration,
    scale: logarithmicScale([...curves.median, ...curves.p99]),
    series: [
      { name: "median", style: "primary", values: curves.median },
      { name: "99th percentile", style: "secondary", values: curves.p99 },
    ],
  };

  const period = seconds === 60 ? "last minute" : `last ${seconds / 60} minutes`;
  render("load-caption", html("span", { class: "key election" }, "election"), " ", period);
  render("charts", chart(writes, axis, elections), chart(latency, axis, elections), timeLabels(axis));
}

// A scale lists the values of its grid lines from top to bottom, and maps each value to a height between 0 and 1.

function linearScale(values) {
  const top = roundUp(Math.max(2, ...values));
  return { lines: [top, top / 2, 0], height: (value) => value / top };
}

/** Latency needs a logarithmic scale, because a write that waits for an election is 1,000 times slower than usual. */
function logarithmicScale(values) {
  const powers = values.filter((value) => value > 0).map(Math.log10);
  const top = Math.ceil(Math.max(-2, ...powers));
  const bottom = Math.floor(Math.min(top - 2, ...powers));

  return {
    lines: Array.from({ length: top - bottom + 1 }, (_, i) => 10 ** (top - i)),
    height: (value) => (Math.log10(value) - bottom) / (top - bottom),
  };
}

function chart({ title, format, scale, series }, axis, elections) {
  const peak = Math.max(0, ...series.flatMap((s) => s.values));

  const key = ({ name, style, values }) => {
    const last = values.at(-1);
    return html("span", { class: `key ${style}` }, `${name} `, html("b", {}, last === null ? none : format(last)));
  };

  const plot = svg(
    "svg",
    { viewBox: `0 0 ${size} ${size}`, preserveAspectRatio: "none", "aria-hidden": "true" },
    svg("path", { class: "grid", d: scale.lines.map((value) => `M0 ${y(value, scale)}H${size}`).join("") }),
    series.map((s) => curve(s, scale)),
  );
  const labels = html("div", { class: "value-labels" }, scale.lines.map(format).map(label));

  return html(
    "figure",
    { class: "chart" },
    html("figcaption", {}, html("span", {}, title), html("span", { class: "keys" }, series.map(key))),
    html(
      "div",
      { class: "chart-body", role: "img", "aria-label": `${title}: the highest value was ${format(peak)}` },
      labels,
      html("div", { class: "plot" }, plot, electionMarks(elections, axis)),
    ),
  );
}

function label(text) {
  return html("span", {}, text);
}

function y(value, scale) {
  return Math.round(size * (1 - scale.height(value)));
}

function curve({ style, values, isFilled }, scale) {
  const runs = knownRuns(values, scale);

  // "h0" draws a run of a single point as a dot.
  const line = runs.map((run) => `M${run.join(" ")}h0`).join("");
  const area = runs.map((run) => `M${run.join(" ")}V${size}H${run[0][0]}z`).join("");

  return svg(
    "g",
    { class: style },
    isFilled && svg("path", { class: "area", d: area }),
    svg("path", { class: "line", d: line }),
  );
}

/** Converts the values to [x, y] points, with a separate list for each run of consecutive known values. */
function knownRuns(values, scale) {
  const runs = [[]];
  for (const [i, value] of values.entries()) {
    if (value === null) {
      runs.push([]);
    } else {
      runs.at(-1).push([Math.round((size * (i + 1)) / values.length), y(value, scale)]);
    }
  }
  return runs.filter((run) => run.length > 0);
}

function electionMarks(times, axis) {
  return times
    .map((time) => secondsBetween(axis.start, time) / axis.seconds)
    .filter((fraction) => fraction >= 0 && fraction <= 1)
    .map((fraction) => html("div", { class: "election-mark", style: { left: percent(fraction) } }));
}

function timeLabels({ start, seconds }) {
  const at = (fraction) => label(clock(start + fraction * seconds * 1000));
  return html("div", { class: "time-labels", "aria-hidden": "true" }, at(0), at(0.5), at(1));
}
