// Renders the member table.

import { memberButtons } from "./controls.js";
import { html, render, spoken } from "./dom.js";
import { ago, bytes, integer, none, percent } from "./format.js";
import { icon } from "./icons.js";
import { commonScale, logStrip, scaleEnds } from "./strip.js";

/** The icons for roles and states. All other states use the icon for their level. */
const roleIcons = {
  leader: "leader",
  follower: "follower",
  learner: "learner",
  candidate: "candidate",
  frozen: "frozen",
};

export function renderMembers(view) {
  const scale = commonScale(view.members);
  const rows = view.members.map((member) => row(member, scale, view.controls, view.time));
  render("members", html("thead", {}, header(scale, view.controls)), html("tbody", {}, rows));
}

function header(scale, hasControls) {
  const column = (name, ...content) => html("th", { scope: "col", class: `column-${name}` }, content);

  return html(
    "tr",
    {},
    column("member", "Member"),
    column("role", "Role"),
    column("term", "Term"),
    column("log", "Log", scaleEnds(scale)),
    column("lag", "Lag"),
    column("disk", "Disk"),
    hasControls && column("buttons", spoken("Actions")),
  );
}

function row(member, scale, hasControls, now) {
  // On a narrow screen the header is hidden, and a cell shows its label.
  const cell = (name, label, ...content) => html("td", { class: `column-${name}`, "data-label": label }, content);

  return html(
    "tr",
    { "data-key": member.name, "data-role": member.role, "data-level": member.level, "data-stale": member.stale },
    html("th", { scope: "row", class: "column-member" }, html("span", { class: "name" }, member.name), place(member)),
    cell("role", null, role(member, now)),
    cell("term", "Term", member.term > 0 ? integer(member.term) : none),
    cell("log", null, logStrip(member, scale)),
    cell("lag", "Lag", member.lag === null ? none : integer(member.lag)),
    cell("disk", "Disk", disk(member.disk)),
    hasControls && cell("buttons", null, memberButtons(member)),
  );
}

function place({ clientURL, node, zone }) {
  return [clientURL, node, zone].filter(Boolean).map((name) => html("small", {}, name));
}

function role(member, now) {
  return [
    html("span", { class: "badge" }, icon(roleIcons[member.role] ?? member.level), member.role),
    member.note !== "" && html("small", {}, member.note),
    member.stale && member.answered && html("small", {}, `figures from ${ago(member.answered, now)}`),
  ];
}

function disk(space) {
  if (!space?.sizeBytes) {
    return none;
  }

  const used = percent(1 - space.freeBytes / space.sizeBytes);
  return [
    `${bytes(space.freeBytes)} free`,
    html("div", { class: "gauge", "data-low": space.low, title: `${used} used`, style: { "--used": used } }),
  ];
}
