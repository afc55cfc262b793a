// Numbers and times as text.

export const shortName = resource => resource.name.split("/").at(-1);
export const count = number => Math.round(number).toLocaleString("en");
export const counted = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;
export const percent = share => `${(share * 100).toFixed(share > 0.99 && share < 1 ? 2 : share < 1 && share > 0 ? 1 : 0)}%`;
export const decimal = number => (number >= 100 ? count(number) : String(Number(number.toPrecision(number < 1 ? 2 : 3))));
export const word = name => name.toLowerCase().replaceAll("_", " ");

export function bytes(number) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, number)) / 10));
  return `${decimal(number / 1024 ** power)} ${units[power]}`;
}

export function duration(seconds) {
  if (seconds < 1) return `${decimal(seconds * 1000)} ms`;
  if (seconds < 120) return `${decimal(seconds)} s`;
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`;
  return seconds < 172800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86400)} days`;
}

/** A time in the browser's zone, as `2026-11-20 14:00:00`. */
export function dateTime(time) {
  if (!time) return "";
  const date = new Date(time);
  return new Date(date - date.getTimezoneOffset() * 60000).toISOString().slice(0, 19).replace("T", " ");
}

export function ago(time) {
  const seconds = (Date.now() - new Date(time)) / 1000;
  if (seconds < 120) return seconds < 60 ? "just now" : "1 min ago";
  return `${duration(seconds)} ago`;
}
