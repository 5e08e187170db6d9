// The buttons of `raftsman local`. The "data-action" and "data-member" attributes of a button define the command that
// it sends (see Command in source.go).

import { html, render } from "./dom.js";
import { icon } from "./icons.js";

/** How long the outcome of a command stays on the screen. */
const successMilliseconds = 3000;
const failureMilliseconds = 15_000;

/** The messages shown during and after commands whose effect is slow or easy to miss. */
const progressTexts = { add: "Adding a member…", remove: "Removing the member…", write: "Writing…" };
const successTexts = {
  add: "The new member is a voter.",
  remove: "The member is removed.",
  write: "The key is written.",
};

let messageTimer = null;

export function renderToolbar(view) {
  const loadSwitch = {
    class: "switch",
    "aria-pressed": String(view.writing),
    "data-action": view.writing ? "stopLoad" : "startLoad",
  };

  render("toolbar", view.controls && [
    button("Keep writing", loadSwitch),
    button("Add a member", { "data-action": "add" }),
    button("Write a key", { class: "primary", "data-action": "write" }),
  ]);
}

/** Returns the buttons for a member's row. There are always three, so that a state change does not move the focus. */
export function memberButtons({ name, process }) {
  const command = (label, action, isDisabled = false) => button(label, {
    "aria-label": `${label} ${name}`,
    "aria-disabled": isDisabled && "true",
    "data-action": action,
    "data-member": name,
  });

  return html(
    "div",
    { class: "button-group" },
    process === "stopped" ? command("Start", "start") : command("Kill", "kill"),
    process === "frozen" ? command("Resume", "start") : command("Freeze", "freeze", process === "stopped"),
    command("Remove", "remove"),
  );
}

function button(label, attributes) {
  return html("button", { type: "button", ...attributes }, label);
}

/** Handles button clicks by calling onCommand and then sending the button's command. */
export function listenForCommands(onCommand) {
  document.addEventListener("click", async (event) => {
    const pressed = event.target.closest("button[data-action]:not([aria-disabled])");
    if (pressed === null) {
      return;
    }

    const { action, member } = pressed.dataset;
    if (action !== "remove" || await confirmRemoval(member)) {
      onCommand();
      run(action, member);
    }
  });
}

/** Resolves to whether the user confirms the removal of a member. */
function confirmRemoval(member) {
  const dialog = document.getElementById("removal");
  render("removal-title", `Remove ${member}?`);
  dialog.returnValue = ""; // Escape would keep the previous answer
  dialog.showModal();

  return new Promise((resolve) => {
    dialog.addEventListener("close", () => resolve(dialog.returnValue === "remove"), { once: true });
  });
}

async function run(action, member) {
  showMessage({ status: progressTexts[action] });
  if (action === "remove") {
    document.getElementById("members-title").focus(); // the button disappears with its row
  }

  try {
    await send({ action, member });
    showMessage({ status: successTexts[action] }, successMilliseconds);
  } catch (error) {
    showMessage({ error: error.message }, failureMilliseconds);
  }
}

async function send(command) {
  const response = await fetch("commands", { method: "POST", body: JSON.stringify(command) });
  if (!response.ok) {
    throw new Error(await response.text());
  }
}

/** Replaces the message at the bottom of the window. If no duration is given, it stays until the next message. */
function showMessage({ status, error }, milliseconds) {
  render("command-status", status && html("p", { class: "message" }, status));
  render("command-error", error && html("p", { class: "message", "data-level": "critical" }, icon("critical"), error));

  clearTimeout(messageTimer);
  if (milliseconds) {
    messageTimer = setTimeout(() => showMessage({}), milliseconds);
  }
}
