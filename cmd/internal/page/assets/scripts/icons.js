// Line icons on a 24 by 24 grid. Each state has its own shape, so that states never differ only by color.

import { svg } from "./dom.js";

const ring = "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18z";

const paths = {
  // The levels of a state.
  ok: `${ring} M8 12.5l2.8 2.8L16 9.5`,
  warning: "M12 3.5 2.5 20h19z M12 10v4.5 M12 17.2v.1",
  critical: "M8.3 3h7.4L21 8.3v7.4L15.7 21H8.3L3 15.7V8.3z M9 9l6 6 M15 9l-6 6",
  unknown: `${ring} M9.5 9.5a2.5 2.5 0 1 1 3.6 2.2c-.8.4-1.1 1-1.1 1.8 M12 16.8v.1`,

  // Roles, and the steps of an election.
  leader: "M4 8l4.5 4L12 5l3.5 7L20 8l-1.8 10H5.8z",
  follower: "M12 7a5 5 0 1 0 0 10 5 5 0 0 0 0-10z",
  learner: "M12 4v11 M7.5 11l4.5 4.5 4.5-4.5 M6 20h12",
  candidate: "M6 21V4 M6 5h12l-3 4 3 4H6",
  frozen: "M9 6v12 M15 6v12",
  timeout: `${ring} M12 7v5l3.5 2`,
  transfer: "M4 12h15 M13 6l6 6-6 6",
  check: "M5 12.5l4.5 4.5L19 7.5",
  cross: "M6.5 6.5l11 11 M17.5 6.5l-11 11",
  dash: "M7 12h10",

  // Events.
  membership: "M9 5a3 3 0 1 0 0 6 3 3 0 0 0 0-6z M3 19c.5-6 11.5-6 12 0 M16 5.2a3 3 0 0 1 0 5.6 M18 15c2 .8 3 2 3 4",
  member: "M12 3v8 M7 6.5a7.5 7.5 0 1 0 10 0",
  operation: "M5 7l5 5-5 5 M13 18h6",
};

/** Returns an icon. Screen readers skip icons, so always put a text label next to it. */
export function icon(name) {
  return svg("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": "true" }, svg("path", { d: paths[name] }));
}
