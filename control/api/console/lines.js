// The difference between two texts, line by line.

import { h } from "./widgets.js";

/** Pairs of lines that are compared. Beyond it, all between the common beginning and the common end is shown as replaced. */
const MAX_PAIRS = 1000000;

/** Pairs of a kind (`same`, `removed` or `added`) and a line, by the longest common subsequence of the lines' keys. */
function edits(before, after, key) {
  const [old, now] = [before.map(key), after.map(key)];
  let [first, tail] = [0, 0];
  const shorter = Math.min(old.length, now.length);
  while (first < shorter && old[first] === now[first]) first += 1;
  while (first + tail < shorter && old.at(-1 - tail) === now.at(-1 - tail)) tail += 1;
  const [rows, columns] = [old.length - first - tail, now.length - first - tail];
  const isSame = (row, column) => row < rows && column < columns && old[first + row] === now[first + column];
  const lengths = rows * columns <= MAX_PAIRS && Array.from({ length: rows + 1 }, () => new Uint16Array(columns + 1));
  for (let row = rows - 1; lengths && row >= 0; row -= 1) {
    for (let column = columns - 1; column >= 0; column -= 1) {
      lengths[row][column] = isSame(row, column) ? lengths[row + 1][column + 1] + 1 : Math.max(lengths[row + 1][column], lengths[row][column + 1]);
    }
  }
  const middle = [];
  for (let [row, column] = [0, 0]; row < rows || column < columns; ) {
    const isRemoved = row < rows && (column === columns || !lengths || lengths[row + 1][column] >= lengths[row][column + 1]);
    const kind = lengths && isSame(row, column) ? "same" : isRemoved ? "removed" : "added";
    middle.push([kind, kind === "removed" ? before[first + row] : after[first + column]]);
    if (kind !== "added") row += 1;
    if (kind !== "removed") column += 1;
  }
  const same = lines => lines.map(line => ["same", line]);
  return [...same(after.slice(0, first)), ...middle, ...same(after.slice(after.length - tail))];
}

/** Shows how `after` differs from `before`; either may be absent. Lines with the same `key` count as equal. */
export function lineDifference(before, after, key = line => line) {
  const lines = text => text?.split("\n") ?? [];
  const tags = { same: "span", removed: "del", added: "ins" };
  return h("pre.lines", edits(lines(before), lines(after), key).map(([kind, line]) => h(tags[kind], line || " ")));
}
