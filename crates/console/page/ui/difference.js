// Finds where two texts differ: which lines, and which words within them.

/** Lines that both texts have, and then those that differ. @typedef {{ same: string[], removed: string[], added: string[] }} Hunk */
/** A way through both lists: one edit after `previous`, then `same` equal lines up to `x` and `y`. @typedef {{ x: number, y: number, same: number, previous?: Path }} Path */

/** The search costs the square of this. Texts that differ in more lines count as replaced. */
const MAX_EDITS = 400;
/** How far a mark grows to cover a whole word. */
const MAX_WORD = 24;

/** The way with the fewest edits, by Myers' algorithm. @param {string[]} before @param {string[]} after */
function shortestPath(before, after) {
  /** @param {number} x @param {number} y @param {Path} [previous] @returns {Path} */
  function slide(x, y, previous) {
    let same = 0;
    while (x + same < before.length && before[x + same] === after[y + same]) same++;
    return { x: x + same, y: y + same, same, previous };
  }
  for (let paths = [slide(0, 0)]; paths.length <= MAX_EDITS;) {
    const whole = paths.find(({ x, y }) => x === before.length && y === after.length);
    if (whole) return whole;
    paths = Array.from({ length: paths.length + 1 }, (_, at) => {
      const [left, above] = [paths[at - 1], paths[at]];
      return !left || (above && left.x < above.x)
        ? slide(above.x, above.y + 1, above)
        : slide(left.x + 1, left.y, left);
    });
  }
}

/** @param {string[]} before @param {string[]} after @returns {Hunk[]} */
export function hunksOf(before, after) {
  const steps = [];
  for (let path = shortestPath(before, after); path; path = path.previous) steps.unshift(path);
  if (steps.length === 0) return [{ same: [], removed: before, added: after }];
  const runs = steps.filter(({ same }, at) => same > 0 || at === 0);
  return runs.map(({ x, y, same }, at) => {
    const next = runs.at(at + 1);
    return {
      same: before.slice(x - same, x),
      removed: before.slice(x, next && next.x - next.same),
      added: after.slice(y, next && next.y - next.same),
    };
  });
}

/** Splits each text into the common start, the words that differ, and the common end. @param {string} before @param {string} after */
export function splitAtChange(before, after) {
  const [one, other] = [[...before], [...after]];
  const most = Math.min(one.length, other.length);
  let [start, end] = [0, 0];
  while (start < most && one[start] === other[start]) start++;
  while (start + end < most && one.at(-1 - end) === other.at(-1 - end)) end++;
  const isInWord = (character = "") => /[\p{L}\p{M}\p{N}]/u.test(character);
  for (let grown = 0; grown < MAX_WORD; grown++) {
    if (isInWord(one[start - 1])) start--;
    if (isInWord(one[one.length - end])) end--;
  }
  return [one, other].map((all) =>
    [all.slice(0, start), all.slice(start, all.length - end), all.slice(all.length - end)].map((part) => part.join("")),
  );
}
