// Receives views from the server (see view.go), and passes each view to the functions that render the page.

import { renderCharts } from "./charts.js";
import { listenForCommands, renderToolbar } from "./controls.js";
import { html, render } from "./dom.js";
import { renderElection } from "./election.js";
import { clock } from "./format.js";
import { renderMembers } from "./members.js";
import { renderProtection } from "./protection.js";
import { renderDisconnected, renderSummary } from "./summary.js";
import { renderTimeline } from "./timeline.js";
import { renderTrace } from "./trace.js";

/** If no view arrives for this long, the page shows that it is disconnected. */
const silenceMilliseconds = 10_000;

const pauseSwitch = document.getElementById("pause");
const explainSwitch = document.getElementById("explain");

let stream = null;
let silenceTimer = null;
let lastView = null;

function show(view) {
  lastView = view;
  showConnection("live", "Live");
  silenceTimer = setTimeout(showDisconnected, silenceMilliseconds);

  document.title = `${view.name} · Raftsman`;
  render("cluster-name", view.name);
  render("cluster-location", view.location);
  render("source-problem", view.problem && html("p", { class: "notice" }, view.problem));

  renderSummary(view);
  renderToolbar(view);
  renderMembers(view);
  renderProtection(view);
  renderTrace(view);
  renderElection(view);
  renderCharts(view);
  renderTimeline(view);
}

function showConnection(state, text) {
  clearTimeout(silenceTimer);
  document.body.dataset.connection = state;
  render("connection", text);
}

function showDisconnected() {
  showConnection("lost", "Disconnected");
  renderDisconnected(lastView);
}

/** Pauses by disconnecting from the server, which polls the members only while a page is connected. */
function setPaused(paused) {
  pauseSwitch.setAttribute("aria-pressed", paused);

  if (paused) {
    stream.close();
    stream = null;
    showConnection("paused", lastView ? `As of ${clock(lastView.time)}` : "Paused");
  } else if (stream === null) {
    stream = new EventSource("views"); // reconnects by itself
    stream.addEventListener("message", (event) => show(JSON.parse(event.data)));
    stream.addEventListener("error", showDisconnected);
  }
}

function setExplaining(explaining) {
  explainSwitch.setAttribute("aria-pressed", explaining);
  document.body.classList.toggle("explaining", explaining);
}

function isOn(button) {
  return button.getAttribute("aria-pressed") === "true";
}

pauseSwitch.addEventListener("click", () => setPaused(!isOn(pauseSwitch)));
explainSwitch.addEventListener("click", () => setExplaining(!isOn(explainSwitch)));
listenForCommands(() => setPaused(false));

showConnection("paused", "Connecting");
setPaused(false);
