// Renders the latest or the ongoing election: its cause, its steps and the votes.

import { html, render, spoken } from "./dom.js";
import { clock, integer } from "./format.js";
import { icon } from "./icons.js";

const stepIcons = {
  timeout: "timeout",
  transfer: "transfer",
  campaign: "candidate",
  vote: "check",
  elected: "leader",
  waiting: "dash",
};

const votes = {
  granted: { icon: "check", text: "voted for it" },
  refused: { icon: "cross", text: "refused its vote" },
  missing: { icon: "dash", text: "did not answer" },
};

/** The last step of an election that is undecided. */
const waiting = { kind: "waiting", title: "No leader", text: "a majority has not agreed yet" };

export function renderElection({ election }) {
  if (election === null) {
    render("election-caption");
    render("election", html("p", { class: "empty" }, "No member that answers has seen the last election."));
    return;
  }

  const result = election.won ? `${election.candidate} won term ${integer(election.term)}` : "undecided";
  const steps = [...(election.steps ?? []), ...(election.won ? [] : [waiting])];

  render("election-caption", `${result} · ${clock(election.time)}`);
  render(
    "election",
    html("p", { class: "lead" }, election.cause),
    steps.length > 0 && html("ol", { class: "steps" }, steps.map((s) => step(s, election.ballots))),
  );
}

function step({ kind, title, text, time }, ballots) {
  return html(
    "li",
    { class: `step-${kind}` },
    html("span", { class: "step-icon" }, icon(stepIcons[kind])),
    html("b", {}, title),
    html("span", { class: "step-text" }, html("span", {}, text), kind === "vote" && ballots?.map(ballot)),
    time && kind !== "vote" && html("time", { datetime: time }, preciseClock(time)),
  );
}

function ballot({ name, vote }) {
  const { icon: iconName, text } = votes[vote];
  return html("span", { class: `ballot ${vote}`, title: `${name} ${text}` }, icon(iconName), name, spoken(` ${text}`));
}

/** Formats a time with milliseconds, because the steps of an election are only milliseconds apart. */
function preciseClock(time) {
  return `${clock(time)}.${String(new Date(time).getMilliseconds()).padStart(3, "0")}`;
}
