// Renders a member's Raft log as a horizontal strip. A log has millions of entries, but the members differ only in the
// last few. All strips therefore show the same index range, from just before the slowest member to the longest log.

import { html, spoken } from "./dom.js";
import { integer, none, percent } from "./format.js";

/** The minimum number of entries in a strip. Up to twice this number, entries are drawn as individual cells. */
const minEntries = 32;

/** Returns the index range that the strips show, from "from" (exclusive) to "to" (inclusive). */
export function commonScale(members) {
  const withLog = members.filter((member) => member.held > 0);
  const end = Math.max(minEntries, ...withLog.map((member) => member.held));
  const slowest = Math.min(end, ...withLog.map((member) => member.applied || member.held));

  // Add a margin, so that the slowest member's strip is still visible.
  const length = Math.max(minEntries, Math.ceil(1.25 * (end - slowest)));
  return { from: Math.max(0, end - length), to: end };
}

/** Returns the caption of the scale. */
export function scaleEnds({ from, to }) {
  return html("span", { class: "scale-ends" }, ` entries ${integer(from + 1)} to ${integer(to)}`);
}

/** Returns a member's strip, followed by its indexes as numbers. */
export function logStrip(member, { from, to }) {
  const length = to - from;
  const bar = (stage) => html("div", { class: stage, style: { width: percent((member[stage] - from) / length) } });
  const index = (stage) => (member[stage] > 0 ? integer(member[stage]) : none);
  const number = (stage) => html("span", { class: `key ${stage}` }, `${stage} `, html("b", {}, index(stage)));

  const strip = html(
    "div",
    { class: "strip", "data-cells": length <= 2 * minEntries, style: { "--entries": length } },
    ["held", "committed", "applied"].map(bar),
  );
  const numbers = html(
    "div",
    { class: "keys" },
    ["applied", "committed", "held"].map((stage) => [number(stage), " "]),
    member.stale && spoken("as last known"),
  );
  return [strip, numbers];
}
