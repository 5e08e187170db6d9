// A member's log as a strip. A log has millions of entries, and the members differ only in the last few. So all strips
// show the same section, which reaches from before the slowest member to the end of the longest log.

import { html, spoken } from "./dom.js";
import { integer, none, percent } from "./format.js";

/** The strips show at least this many entries. Up to twice as many are drawn as single cells. */
const minEntries = 32;

/** Returns the section of the log that the strips show: the entries after the index "from", up to "to". */
export function commonScale(members) {
  const withLog = members.filter((member) => member.held > 0);
  const end = Math.max(minEntries, ...withLog.map((member) => member.held));
  const slowest = Math.min(end, ...withLog.map((member) => member.applied || member.held));

  // The margin leaves the slowest member a visible strip.
  const length = Math.max(minEntries, Math.ceil(1.25 * (end - slowest)));
  return { from: Math.max(0, end - length), to: end };
}

/** Returns the caption of the scale. */
export function scaleEnds({ from, to }) {
  return html("span", { class: "scale-ends" }, ` entries ${integer(from + 1)} to ${integer(to)}`);
}

/** Returns the strip of a member, and below it the same in numbers. */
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
