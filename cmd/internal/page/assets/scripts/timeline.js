// Renders the timeline, which lists the events of the last 15 minutes.

import { html, render, spoken } from "./dom.js";
import { clock } from "./format.js";
import { icon } from "./icons.js";

const kindIcons = { election: "leader", membership: "membership", member: "member", operation: "operation" };

export function renderTimeline({ timeline }) {
  if (timeline.length === 0) {
    render("timeline", html("p", { class: "empty" }, "No election, membership change or operation was reported."));
    return;
  }
  render("timeline", html("ol", {}, timeline.map(entry)));
}

function entry({ time, kind, text, warning }) {
  return html(
    "li",
    { class: `event-${kind}`, "data-level": warning && "warning" },
    html("time", { datetime: time }, clock(time)),
    icon(warning ? "warning" : kindIcons[kind]),
    html("span", {}, warning && spoken("Warning: "), text),
  );
}
