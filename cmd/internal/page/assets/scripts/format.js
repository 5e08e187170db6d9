// Formats numbers and times. Numbers always use the English format, to match the page's text.

/** The placeholder for a value that is unknown or does not apply. */
export const none = "–";

const wholeNumber = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const twoDigits = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });
const threeDigits = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const timeOfDay = new Intl.DateTimeFormat("en", { timeStyle: "medium", hourCycle: "h23" });

/** 1234567 becomes "1,234,567". */
export function integer(n) {
  return wholeNumber.format(n);
}

/** Formats a rate, which may be less than 1. */
export function rate(n) {
  return n < 10 ? twoDigits.format(n) : integer(n);
}

/** Formats a duration in seconds: 0.00123 becomes "1.23 ms". */
export function duration(seconds) {
  if (seconds >= 1) {
    return `${threeDigits.format(seconds)} s`;
  }

  const digits = seconds < 0.001 ? twoDigits : threeDigits;
  return `${digits.format(seconds * 1000)} ms`;
}

/** 1536 becomes "1.5 KiB". */
export function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(n, 1)) / 10), units.length - 1);
  return `${threeDigits.format(n / 1024 ** power)} ${units[power]}`;
}

/** Returns the local time of day, such as "14:05:09". */
export function clock(time) {
  return timeOfDay.format(new Date(time));
}

/** Returns the seconds from one time to another. */
export function secondsBetween(from, to) {
  return (new Date(to) - new Date(from)) / 1000;
}

/** Formats the age of a timestamp, such as "3 min ago". */
export function ago(time, now) {
  const seconds = Math.max(0, secondsBetween(time, now));
  const units = [["d", 86400], ["h", 3600], ["min", 60]];
  const [unit, length] = units.find(([, length]) => seconds >= length) ?? ["s", 1];
  return `${Math.floor(seconds / length)} ${unit} ago`;
}

/** Returns a fraction as a CSS percentage, between 0% and 100%. */
export function percent(fraction) {
  return `${(100 * Math.min(1, Math.max(0, fraction))).toFixed(2)}%`;
}

/** Returns the smallest round number that is at least n, for the end of an axis. n must be positive. */
export function roundUp(n) {
  const magnitude = 10 ** Math.floor(Math.log10(n));
  return magnitude * [1, 1.5, 2, 3, 4, 6, 8, 10].find((factor) => factor * magnitude >= n);
}
