// Renders the trace of one log entry as a waterfall chart, with one row per step and time starting at the proposal.

import { html, render } from "./dom.js";
import { ago, duration, integer, percent, roundUp, secondsBetween } from "./format.js";

/** The durations of a trace are in nanoseconds. */
const nanosecond = 1e-9;

/** A trace that is older than this many seconds shows its age. */
const freshSeconds = 3;

export function renderTrace({ trace, time, controls }) {
  if (trace === null) {
    const advice = controls ? " Press “Write a key”." : "";
    render("trace-caption");
    render("trace", html("p", { class: "empty" }, `The next write will be shown here.${advice}`));
    return;
  }

  const age = secondsBetween(trace.proposed, time) > freshSeconds && ` · ${ago(trace.proposed, time)}`;
  render("trace-caption", `entry ${integer(trace.index)} · term ${integer(trace.term)}`, age);
  render("trace", html("p", { class: "lead" }, outcome(trace)), waterfall(trace));
}

/** Returns a sentence that states how many voters had the entry on disk when it was committed. */
function outcome({ copies, committed }) {
  const voters = copies.filter((copy) => copy.suffrage !== "learner");
  const inTime = voters.filter((copy) => copy.durable <= (committed ?? Infinity));
  const share = `${inTime.length} of ${voters.length} voters had it on disk`;

  if (!committed) {
    return `Not committed while it was traced: ${share}.`;
  }
  return `Committed after ${duration(committed * nanosecond)}, when ${share}.`;
}

function waterfall(trace) {
  const { committed, applied, leader } = trace;
  const longest = Math.max(1, applied ?? 0, committed ?? 0, ...trace.copies.map((copy) => copy.durable ?? 0));
  const position = (time) => percent(time / roundUp(longest));

  // A step without an end has not happened.
  const step = (kind, label, start, end) => html(
    "li",
    { class: `step-${kind}`, "data-missing": end === undefined },
    html("span", {}, label),
    html("span", { class: "track", style: { "--start": position(start ?? 0), "--end": position(end ?? 0) } }),
    html("span", { class: "value" }, end === undefined ? "not seen" : duration(end * nanosecond)),
  );

  const copyLabel = ({ name, suffrage }) => [
    html("b", {}, name),
    name === leader ? " syncs its log" : " acknowledges",
    suffrage === "learner" && " (learner)",
  ];

  // Put the leader first, and sort the others by name so that they keep their positions between traces.
  const order = (copy) => (copy.name === leader ? "" : copy.name);
  const copies = trace.copies.toSorted((a, b) => order(a).localeCompare(order(b)));

  return html(
    "ol",
    { class: "waterfall", "data-committed": Boolean(committed), style: { "--commit": position(committed ?? 0) } },
    step("proposed", ["Proposed to ", html("b", {}, leader)], 0, 0),
    copies.map((copy) => step(copy.durable <= committed ? "majority" : "late", copyLabel(copy), 0, copy.durable)),
    step("committed", "Committed", committed, committed),
    step("applied", "Applied", committed, applied),
  );
}
