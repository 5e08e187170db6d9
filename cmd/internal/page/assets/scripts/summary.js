// Renders the top of the page: the one-sentence verdict and four key figures.

import { html, render } from "./dom.js";
import { ago, clock, duration, integer, none } from "./format.js";
import { icon } from "./icons.js";

export function renderSummary(view) {
  const { summary, election } = view;
  const up = summary.unknown > 0 ? `at least ${summary.up}` : summary.up;
  const isKnown = summary.level !== "unknown" && summary.voters > 0;

  renderVerdict(summary.level, summary.text, summary.detail);
  render(
    "figures",
    figure("Leader", summary.leader || (isKnown ? "none" : none), summary.term > 0 && `term ${integer(summary.term)}`),
    figure("Voters up", isKnown ? `${up} of ${summary.voters}` : none, isKnown && `quorum is ${summary.quorum}`),
    figure("Failures it survives", summary.survives ?? none),
    figure("Last election", ...electionFigure(election, view.time)),
  );
}

/** Replaces the verdict with a notice that the connection is lost. lastView may be null. */
export function renderDisconnected(lastView) {
  const age = lastView ? `Everything below is as of ${clock(lastView.time)}. ` : "";
  const advice = "If the command that serves this page has ended, run it again and open the address that it prints.";
  renderVerdict("unknown", "This page has lost its connection.", age + advice);
}

function renderVerdict(level, text, detail) {
  const sentences = html(
    "div",
    {},
    html("p", { class: "verdict-text" }, text),
    detail !== "" && html("p", { class: "verdict-detail" }, detail),
  );
  render("verdict", html("div", { class: "verdict", "data-level": level }, icon(level), sentences));
}

function electionFigure(election, now) {
  if (election === null) {
    return ["unknown"];
  }

  const failover = election.failoverSeconds > 0 && `failover took ${duration(election.failoverSeconds)}`;
  return election.won ? [ago(election.time, now), failover] : ["undecided"];
}

function figure(name, value, remark) {
  return html("div", {}, html("dt", {}, name), html("dd", {}, value, remark && html("small", {}, ` ${remark}`)));
}
