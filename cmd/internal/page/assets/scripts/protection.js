// Renders the state of the backups, the archive and the certificates, if the cluster uses them.

import { html, render, spoken } from "./dom.js";
import { icon } from "./icons.js";

export function renderProtection(view) {
  render("protection", view.protection.map(topic));
}

function topic({ name, level, text, findings = [] }) {
  return html(
    "div",
    { "data-key": name, "data-level": level },
    html("dt", {}, icon(level), name, spoken(level)),
    html("dd", {}, text, findings.map((finding) => html("small", {}, finding))),
  );
}
