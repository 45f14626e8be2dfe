// Compares and merges texts by lines, and restores the bytes that a text area drops.
//
// A line includes its end, which is CRLF, LF, CR, or nothing for the last line. The functions are
// pure. t/lib/page_lines.js tests them.

const BOM = '\ufeff';
const EDITS_MAX = 2000; // beyond this, the differing middle counts as one hunk

/** @param {string} text @returns {string[]} */
export const splitLines = (text) => text.match(/[^\r\n]*(?:\r\n|\r|\n)|[^\r\n]+/gy) ?? [];

/** @param {string | undefined} line */
const endOf = (line) => /\r\n|\r|\n/.exec(line?.slice(-2) ?? '')?.[0];

/** @param {string} text */
const withLineFeeds = (text) => text.replace(/\r\n?/g, '\n');

/**
 * Whether the best path to column i of a row comes from the row before by an insertion.
 * @param {Int32Array} before @param {number} i
 */
const isInsertion = (before, i) => i === 0 || (i < before.length && before[i - 1] < before[i]);

/**
 * Searches for the shortest edit script (Myers, "An O(ND) difference algorithm", 1986). Column i of
 * row d is the furthest position in `a` that i deletions and d - i insertions reach.
 * @param {string[]} a @param {string[]} b
 * @returns {{rows: Int32Array[], column: number} | null} null if the script is too long
 */
function searchEdits(a, b) {
  /** @type {Int32Array[]} */
  const rows = [];
  for (let d = 0; d <= EDITS_MAX; d++) {
    const before = rows[d - 1];
    const row = new Int32Array(d + 1);
    rows.push(row);
    for (let i = 0; i <= d; i++) {
      let x = d === 0 ? 0 : isInsertion(before, i) ? before[i] : before[i - 1] + 1;
      const shift = d - 2 * i;
      while (x < a.length && a[x] === b[x + shift]) x++;
      row[i] = x;
      if (x === a.length && x + shift === b.length) return { rows, column: i };
    }
  }
  return null;
}

/** @param {string[]} a @param {string[]} b @returns {Hunk[]} */
function compareMiddles(a, b) {
  const found = searchEdits(a, b);
  if (!found) return [{ start: 0, end: a.length, added: b }];
  /** @type {Hunk[]} */
  const hunks = [];
  for (let d = found.rows.length - 2, i = found.column; d >= 0; d--) {
    const isAdded = isInsertion(found.rows[d], i);
    if (!isAdded) i--;
    const start = found.rows[d][i];
    const end = isAdded ? start : start + 1;
    if (hunks[0]?.start !== end) hunks.unshift({ start, end, added: [] });
    hunks[0].start = start;
    if (isAdded) hunks[0].added.unshift(b[start + d - 2 * i]);
  }
  return hunks;
}

/**
 * Returns the hunks that turn `a` into `b`, in order.
 * @param {string[]} a
 * @param {string[]} b
 */
export function compare(a, b) {
  const most = Math.min(a.length, b.length);
  let head = 0;
  while (head < most && a[head] === b[head]) head++;
  let tail = 0;
  while (head + tail < most && a.at(-1 - tail) === b.at(-1 - tail)) tail++;
  return compareMiddles(a.slice(head, a.length - tail), b.slice(head, b.length - tail)).map(
    ({ start, end, added }) => ({ start: start + head, end: end + head, added }),
  );
}

/** @param {string[]} lines @param {Hunk[]} hunks in order */
function applyHunks(lines, hunks) {
  let text = '';
  let done = 0;
  for (const { start, end, added } of hunks) {
    text += lines.slice(done, start).join('') + added.join('');
    done = end;
  }
  return text + lines.slice(done).join('');
}

/**
 * Returns a text with both sides' changes, or null if they concern the same place.
 * @param {string} base @param {string} mine @param {string} theirs
 */
export function merge(base, mine, theirs) {
  const lines = splitLines(base);
  const all = [mine, theirs].flatMap((text) => compare(lines, splitLines(text)));
  /** @type {Hunk[]} */
  const hunks = [];
  for (const hunk of all.sort((a, b) => a.start - b.start)) {
    const last = hunks.at(-1);
    if (JSON.stringify(last) === JSON.stringify(hunk)) continue;
    if (last && hunk.start < last.end) return null;
    // An insertion beside another change could belong on either side of it.
    if (last?.end === hunk.start && [last, hunk].some((one) => one.start === one.end)) return null;
    hunks.push(hunk);
  }
  return applyHunks(lines, hunks);
}

/**
 * Returns what a text area holds for this value.
 * @param {string} text
 */
export const toEditor = (text) => withLineFeeds(text.startsWith(BOM) ? text.slice(1) : text);

/**
 * Compares edited lines by characters, to find out which of their ends the user has left alone.
 * @param {string[]} lines with their own ends @param {string[]} added which replace them
 * @returns {(string | undefined)[]} for each added line, the end that it keeps
 */
function findKeptEnds(lines, added) {
  if (new Set(lines.map(endOf)).size < 2) return [];
  /** @type {string[]} */
  const chars = lines.join('').match(/\r\n|[^]/g) ?? [];
  const hunks = compare(chars.map(withLineFeeds), added.join('').split(''));
  const ends = [];
  let done = 0;
  let line = 0;
  for (const hunk of hunks) {
    for (const char of chars.slice(done, hunk.start).filter(endOf)) {
      ends.push(char);
      line++;
    }
    const removed = chars.slice(hunk.start, hunk.end).filter(endOf);
    const count = hunk.added.filter(endOf).length;
    // Both halves of a split line have its end.
    for (let i = 0; i < count; i++) ends.push(removed[0] ? undefined : endOf(lines[line]));
    // If nothing is left of the following lines, they were deleted and not joined to this one.
    if (removed[0] && count === 0 && endOf(chars[hunk.end])) chars[hunk.end] = removed[0];
    line += removed.length;
    done = hunk.end;
  }
  return ends.concat(chars.slice(done).filter(endOf));
}

/**
 * Returns the value to store, after the user has changed toEditor(original) into `typed`.
 *
 * The byte order mark stays, and so do the ends of lines that are unchanged, edited or only moved.
 * A new line gets the end of the line that it replaces, or else that of its neighbour.
 * @param {string} original @param {string} typed
 */
export function fromEditor(original, typed) {
  const mark = original.startsWith(BOM) ? BOM : '';
  const lines = splitLines(original.slice(mark.length));
  const plain = lines.map(withLineFeeds);
  const hunks = compare(plain, splitLines(typed));
  /** @type {Map<string, string[]>} the removed lines, the last first, by their plain form */
  const removed = new Map();
  for (const { start, end } of [...hunks].reverse()) {
    for (let i = end - 1; i >= start; i--) {
      if (!removed.has(plain[i])) removed.set(plain[i], []);
      removed.get(plain[i])?.push(lines[i]);
    }
  }
  for (const hunk of hunks) {
    const { start, end, added } = hunk;
    const keptEnds = findKeptEnds(lines.slice(start, end), added);
    hunk.added = added.map((line, i) => {
      // Counted from the hunk's end, because two joined lines keep the second one's end.
      const replaced = start === end ? start - 1 : Math.max(start, end - added.length + i);
      const lineEnd = endOf(lines[replaced]) ?? endOf(lines[Math.max(0, replaced - 1)]) ?? '\n';
      return removed.get(line)?.pop() ?? line.replace('\n', keptEnds[i] ?? lineEnd);
    });
  }
  return mark + applyHunks(lines, hunks);
}
